package integration_test

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/group"
)

// REPL11: whatever has failed, and wherever, the script then refuses what a terminal would ask about.
func TestScriptRefusesToDestroyAfterAFailure(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("kv table t text int; kv put t key 1; ns add n; m 8 as block; w block 3 old")
		snapshot := ok(l.conn.Snap(t.Context(), ""))(t).ID
		l.do("w block 3 new")
		failures := []string{
			"kv export t " + filepath.Join(t.TempDir(), "missing", "t.csv"),
			"kv exprot t t.csv",
			"mistake",
			"on 0 kv get t absent",
			"watch 1s --times 1 kv get t absent",
		}
		for _, failure := range failures {
			for _, command := range []string{"kv drop t", "on 0 kv drop t", "kv rm t --prefix k", "ns rm n", "snap restore " + snapshot, "kill 0"} {
				if got := l.runScript(failure + "\n" + command); !strings.Contains(got, "was not run, because line 1 failed; to run it regardless, add --yes") {
					t.Errorf("%s after %s:\n%s", command, failure, got)
				}
			}
		}
		if got := l.do("kv get t key; r block 3; doc ls n"); got != "1\nnew\n" {
			t.Errorf("the refused commands have left %q", got)
		}
	})
}

func TestScriptDestroysWithConsent(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		for _, c := range []struct {
			script string
			yes    bool
		}{
			{script: "kv drop t"},
			{script: "mistake; kv drop t --yes"},
			{script: "mistake; set yes on; kv drop t"},
			{script: "mistake; kv drop t", yes: true},
		} {
			l.do("kv table t text int")
			_, _, said := l.run(repl.Options{Yes: c.yes}, c.script)
			if tables := ok(l.conn.Tables(t.Context()))(t); len(tables) > 0 {
				t.Errorf("%+v has not dropped the table:\n%s", c, said)
			}
		}
	})
}

// REPL11: a file that a script has failed to write may have been meant as the copy of what it changes next.
func TestScriptRefusesChangesWithoutItsFile(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do(`kv table t text int; kv put t key 1; ns add n; doc w n/d {"entries":[]}`, "m 8 as block; w block 3 old")
		snapshot := ok(l.conn.Snap(t.Context(), ""))(t).ID
		file := filepath.Join(t.TempDir(), "missing", "f")
		failures := []string{
			"snap save " + snapshot + " " + file,
			"r block " + file,
			"kv export t " + file,
			"doc export n " + file,
			"kv get t kye " + file,
			"on 0 r block " + file,
			"watch 1s --times 1 r block " + file,
			"r block 3 " + file,
			"r block $OUT",
			"kv export t",
			"kv exprot t " + file,
			"reed block block.bin",
			"export t t.csv",
			"snap sve " + snapshot + " x.snap",
			"snap export " + snapshot + " x.snap",
			`r block "block.bin`,
			"kv export t " + file + " --fromat csv",
		}
		changes := []string{
			"snap rm " + snapshot,
			"f block",
			"w block 3 new",
			"kv rm t key",
			"on 0 kv rm t key",
			"doc rm n/d",
			"begin; f block; commit",
			strings.Repeat("kv put t key 2\n", 2*group.MinOps),
		}
		for _, failure := range failures {
			for _, change := range changes {
				wantText(t, failure+"; "+change, l.runScript(failure+"\n"+change), "was not run, because line 1 failed", "has not written its file")
			}
		}
		l.do("snap check " + snapshot + "; doc r n/d")
		if got := l.do("kv get t key; r block 3"); got != "1\nold\n" {
			t.Errorf("the refused changes have left %q", got)
		}

		for i, prelude := range []string{
			"r block " + file + "; set yes on",
			"w block " + file,
			"kv import t " + file,
			"receipt " + file,
			"keys " + file,
			"graph " + file,
			"r block 9",
			"r",
			"kv get t absent",
			"kv",
			"mistake",
		} {
			said := l.runScript(fmt.Sprintf("%s\nkv put t key %d", prelude, i+2))
			if got := l.do("kv get t key"); got != fmt.Sprintln(i+2) {
				t.Errorf("the change after %q was refused:\n%s", prelude, said)
			}
		}
	})
}

func TestShellAdvisesOnMisplacedFiles(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("m 4 as c; w c 4 text")
		for line, want := range map[string]string{
			"r c - ; r c -": "cannot write a second file to standard output",
			"r c 4 -":       "write `- 4` after the address",
			`r c 4 "a b"`:   "write `\"a b\" 4` after the address",
		} {
			_, _, said := l.run(repl.Options{}, line)
			wantText(t, line, said, want)
		}
	})
}

// REPL11: a script changes nothing without the lock or the transaction that it has asked for, not even with --yes.
func TestScriptRefusesChangesWithoutItsLock(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("kv table t text int; kv put t key 0; m 8 as block")
		held := ok(l.Dial(0).Lock(t.Context(), "busy", client.LockOptions{}))(t)
		defer func() { check(t, held.Unlock(t.Context())) }()

		changes := []string{
			"kv put t key 1",
			"on 0 kv put t key 1",
			"begin; kv put t key 1; commit",
			"add block 1",
			"m 8",
			strings.Repeat("kv put t key 1\n", 2*group.MinOps),
		}
		for _, failure := range []string{"lock busy", "lock free --ttl", "lock free --wiat 1s", "lock", "lokc free", "lokc busy\nlock free", "on 0 lock", "lock busy; lock free"} {
			for _, change := range changes {
				status, _, said := l.run(repl.Options{In: strings.NewReader(failure + "\n" + change), Yes: true})
				if status != repl.ExitFailed || !strings.Contains(said, "cannot change data until") {
					t.Errorf("%.40q after %s: status %d:\n%s", change, failure, status, said)
				}
			}
		}
		if got := l.runScript("begin transaction\nkv put t key 1\nrollback"); !strings.Contains(got, "because `begin` failed") {
			t.Errorf("a change after a failed begin:\n%s", got)
		}
		if got := l.do("kv get t key; add block 0"); got != "0\n0\n" || len(ok(l.conn.Table(t.Context(), 0, 10))(t)) != 1 {
			t.Errorf("the refused changes have left %q, and the allocations\n%s", got, l.do("t"))
		}

		for i, prelude := range []string{
			"lock busy; unlock busy",
			"lock free --ttl; lock free",
			"lock free; lock free",
			"begin transaction; rollback",
		} {
			said := l.runScript(fmt.Sprintf("%s\nkv put t key %d", prelude, i+1))
			if got := l.do("kv get t key"); got != fmt.Sprintln(i+1) {
				t.Errorf("the change after %q was refused:\n%s", prelude, said)
			}
		}
	})
}

func TestScriptRefusesChangesAfterLosingItsLock(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("kv table t text int; kv put t key 0")
		other := l.Dial(0)
		lines := []string{"lock deploy --ttl 1s\n", "kv put t key 1\n"}
		script := shellReader(func(p []byte) (int, error) {
			if len(lines) == 0 {
				return copy(p, "exit\n"), nil
			}
			if len(lines) == 1 {
				check(t, other.ReleaseLock(t.Context(), "deploy", ok(other.GetLock(t.Context(), "deploy"))(t).Token))
				time.Sleep(2 * time.Second) // past the next renewal
			}
			n := copy(p, lines[0])
			lines = lines[1:]
			return n, nil
		})

		_, _, said := l.run(repl.Options{In: script})
		if got := l.do("kv get t key"); got != "0\n" || !strings.Contains(said, `because lock "deploy" was lost`) {
			t.Errorf("the key is %q:\n%s", got, said)
		}
	})
}

// REPL12: the shell does not wait for its next renewal to find out that it has lost a lock.
func TestShellConfirmsItsLockBeforeAChange(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("kv table t text int; kv put t key 0")
		other := l.Dial(0)
		breakLock := func() {
			check(t, other.ReleaseLock(t.Context(), "deploy", ok(other.GetLock(t.Context(), "deploy"))(t).Token))
		}
		const lock = "lock deploy --ttl 1h\n"
		grouped := strings.Repeat("kv put t key 1\n", 2*group.MinOps)

		for _, change := range []string{"kv put t key 1\n", "on 0 kv put t key 1\n", "kv drop t --yes\n", grouped} {
			wantText(t, change, l.runScriptWithPause(lock, change, breakLock), `was not run, because lock "deploy" was lost`)
			if got := l.do("kv get t key"); got != "0\n" {
				t.Fatalf("%.40q has set the key to %q", change, got)
			}
		}

		said := l.runScriptWithPause(lock, "kv put t key 2\n"+lock+grouped, breakLock)
		if got := l.do("kv get t key"); got != "1\n" || strings.Count(said, "was not run") != 1 {
			t.Errorf("after the lock was acquired again, the key is %q:\n%s", got, said)
		}
	})
}

// REPL12: a change that is in progress ends with the lock.
func TestShellStopsAChangeWithItsLock(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("kv table t text int")
		other := l.Dial(0)
		rows := io.MultiReader(pauseReader(func() {
			check(t, other.ReleaseLock(t.Context(), "deploy", ok(other.GetLock(t.Context(), "deploy"))(t).Token))
			time.Sleep(2 * time.Second) // past the next renewal
		}), strings.NewReader("key,value\na,1\n"))

		status, _, said := l.run(repl.Options{In: rows, Timeout: time.Minute}, "lock deploy --ttl 1s; kv import t - --key key")
		if got := l.do("kv count t"); got != "0\n" || status != repl.ExitFailed || !strings.Contains(said, "the command was stopped, because") {
			t.Errorf("status %d, and %q keys:\n%s", status, got, said)
		}
	})
}

func TestListingsReachTheirCount(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		const keys = client.MaxTableList + 10
		l.do("kv table t text int; kv table large text text")
		var puts []client.Put
		for i := range keys {
			puts = append(puts, client.Put{Key: fmt.Sprintf("k%05d", i), Value: []byte("1")})
		}
		ok(l.conn.TablePutBatch(t.Context(), "t", puts))(t)
		for i := range 20 { // their bytes fill several pages
			value := fmt.Appendf(nil, "%q", strings.Repeat("x", 512<<10))
			ok(l.conn.TablePut(t.Context(), "large", fmt.Sprintf("k%05d", i), value, client.AnyVersion))(t)
		}

		for command, want := range map[string]int{
			fmt.Sprint("kv ls t k ", keys-1):             keys - 1,
			fmt.Sprint("kv ls t k ", 2*keys):             keys,
			fmt.Sprint("kv ls t k --prefix k0 ", 2*keys): keys,
			fmt.Sprint("begin; kv ls t k ", keys):        keys,
			"kv ls large --values":                       20,
		} {
			_, out, said := l.run(repl.Options{Output: "csv"}, command)
			rows := strings.Split(strings.TrimSpace(out), "\n")[1:]
			if len(rows) != want {
				t.Errorf("%s listed %d rows, want %d: %s", command, len(rows), want, said)
			}
			for i, row := range rows {
				if !strings.HasPrefix(row, fmt.Sprintf("k%05d,", i)) {
					t.Fatalf("%s: row %d is %.40q", command, i, row)
				}
			}
		}
	})
}

// The shell of a temporary cluster relies on this, to ask before it deletes the data of other programs.
func TestNodesReportChangesByOthers(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *testcluster.API){
		"HTTP":     func(t *testing.T, c *testcluster.API) { c.Do(t, "PUT /v1/memory/block hello") },
		"Go":       func(t *testing.T, c *testcluster.API) { ok(c.Dial(0).Malloc(t.Context(), 8))(t) },
		"register": func(t *testing.T, c *testcluster.API) { c.Do(t, `POST /write {"addr":1,"value":"x"}`) },
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			ctx, c := t.Context(), testcluster.NewAPI(t, 1, func(s *message.Settings) { s.Cluster = "00000000000000aa" })
			options := c.Options()
			options.Launcher = true
			launcher := ok(client.Connect(ok(c.Heap().Directory(ctx))(t), 0, nil, nil, options))(t)
			defer launcher.Close()
			reported := func() bool { return ok(launcher.Nodes(ctx))(t)[0].ChangedByOthers }

			block := ok(launcher.MallocNamed(ctx, 8, "block"))(t)
			check(t, c.Dial(0).ReadAt(ctx, make([]byte, 8), block.Address))
			c.Do(t, "GET /v1/memory/block")
			if reported() {
				t.Error("the launcher's own change, or a read, counts")
			}
			if change(t, c); !reported() {
				t.Error("the change does not count")
			}
		})
	}
}

// A restore keeps the lock under a new token, so the shell must not claim to have released it.
func TestUnlockAfterARestoreNamesTheNewToken(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		for i, between := range []string{"", "m 8\nlock NAME\n"} {
			script := "lock NAME --ttl 1h\nsnap\nsnap restore last\n" + between + "unlock NAME"
			name := fmt.Sprint("kept", i)
			said := l.runScript(strings.ReplaceAll(script, "NAME", name))
			token := ok(l.conn.GetLock(t.Context(), name))(t).Token
			wantTexts(t, script, said, fmt.Sprint("add --token ", token), "!unlocked")
		}
	})
}
