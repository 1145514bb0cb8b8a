package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// snapshots returns the cluster's snapshots, the oldest first.
func (l *shellLauncher) snapshots() []client.KeptSnapshot {
	l.T.Helper()
	return testcluster.Must[[]client.KeptSnapshot](l.T)(l.conn.KeptSnapshots(l.T.Context()))
}

// A mistaken subcommand or a file name is refused, and does not become the note of a new snapshot.
func TestShellMistakesTakeNoSnapshot(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("m 100; snap")
		id := l.snapshots()[0].ID[:8]
		refused := func(line string, advice ...string) {
			t.Helper()
			status, _, said := l.run(repl.Options{}, line)
			if status != repl.ExitFailed || len(l.snapshots()) != 1 || slices.ContainsFunc(advice, func(s string) bool { return !strings.Contains(said, s) }) {
				t.Fatalf("%s: status %d; want a refusal with %s, got: %s", line, status, advice, said)
			}
		}
		for line, advice := range map[string]string{
			"snap rollback last":                "`snap restore`",
			"snap rollback before the upgrade":  "`snap restore`",
			"snap rollback last --yes":          "`snap restore`",
			"snap roll back last":               "`snap restore`",
			"snap rollbak x":                    "`snap restore`",
			"snap restroe x":                    "`snap restore`",
			"snap RESTORE last":                 "`snap restore`",
			"snap rest " + id:                   "`snap restore`",
			"snap last restore":                 "`snap restore`",
			"snap delete last":                  "`snap rm`",
			"snap rn last":                      "`snap r",
			"snap export last heap.snap":        "`snap save`",
			"snap export " + id + " to my file": "`snap save`",
			"snap safe last heap.snap":          "`snap save`",
			"snap import heap.snap":             "`snap load`",
			"snap laod heap.snap":               "`snap load`",
			"snap list":                         "`snap ls`",
			"snap last":                         "`snap ls`",
			"snap " + id:                        "`snap ls`",
			"snap chekc":                        "`snap check`",
			"snap evry 1h":                      "`snap every`",
			"snap --without 2 list":             "`snap ls`",
			"snap mount " + id + " /mnt":        "`h snap`",
			"snap help":                         "`h snap`",
		} {
			refused(line, advice)
		}
		for _, words := range []string{"backup x.snap", "to x.snap", "./x.snap", "X.SNAP", `"x.snap"`, `to "my backup.snap"`, "the whole heap into x.snap.zst",
			"> x.snap", "--without 2 x.snap", "/backups/monday", "to ~/monday", "backup heap.bak", "heap.tar.gz"} {
			refused("snap "+words, "`snap save", "`snap as TEXT`")
		}
	})
}

func TestShellKeepsUnambiguousNotes(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("m 100; snap")
		id := l.snapshots()[0].ID[:8]
		notes := map[string]string{`"rollback last"`: "rollback last", "as delete last": "delete last", "as x.snap": "x.snap", `"after loading x.snap"`: "after loading x.snap"}
		for _, note := range []string{"nightly", "backup", "first", "test", "v1.2", "safe point", "restored", "deleted old users", "before the upgrade", "before rollback",
			"before last migration", "last good", "after " + id, "release 2024", "deploy 3f9a2c1", "import of customers has finished", "checkpoint", "to be moved", strings.Repeat("x", 200),
			"before ./migrate.sh", "deploy /srv/app", "feature/login", "v1.2.snapshots", "after users.db"} {
			notes[note] = note
		}
		for words, note := range notes {
			l.do("snap " + words)
			if all := l.snapshots(); all[len(all)-1].Note != note {
				t.Errorf("snap %s has the note %q", words, all[len(all)-1].Note)
			}
		}
	})
}

func shellCheckSnapshotFile(t *testing.T, file string) {
	t.Helper()
	got, err := past.ReadFile(strings.NewReader(file), nil, image.NewMemStore().Put)
	if err != nil || got.Bytes != uint64(len(file)) {
		t.Errorf("standard output has %d bytes and is not exactly one snapshot: %v", len(file), err)
	}
}

// A snapshot that goes to standard output is alone there, or is refused.
func TestShellPipedSnapshotIsAlone(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		script := t.TempDir() + "/backup"
		shellWriteFile(t, script, "snap\nsnap save last -\nsnap ls\n")
		for _, output := range shellOutputs { // where the shell can look ahead, other results go to standard error
			for _, o := range []repl.Options{
				{Commands: []string{"snap; snap save last -; snap ls"}},
				{Commands: []string{"snap", "snap save last -", "snap ls"}},
				{Script: script},
				{In: strings.NewReader("snap; snap save last -\nsnap ls\n")},
			} {
				o.Output = output
				status, out, said := l.run(o)
				if status != repl.ExitOK || !strings.Contains(said, "copies") || !strings.Contains(said, "job modules") {
					t.Errorf("%s, %q: status %d: %s", output, o.Commands, status, said)
				}
				shellCheckSnapshotFile(t, out)
			}
		}

		status, out, said := l.run(repl.Options{In: strings.NewReader("echo hello\nsnap save last -\n")})
		if status != repl.ExitFailed || out != "hello\n" || !strings.Contains(said, "earlier command") {
			t.Errorf("after other output: status %d, printed %q: %s", status, out, said)
		}
		status, out, said = l.run(repl.Options{}, "snap save last -; snap ls; snap save last -")
		if status != repl.ExitFailed || !strings.Contains(said, "a second file") {
			t.Errorf("a second snapshot: status %d: %s", status, said)
		}
		shellCheckSnapshotFile(t, out)

		both := testcluster.Must[*os.File](t)(os.Create(t.TempDir() + "/both"))
		defer both.Close()
		status = repl.Run(t.Context(), repl.Options{Heap: l.conn.Heap, Out: both, Err: both, Commands: []string{"snap save last -"}})
		if got, _ := os.ReadFile(both.Name()); status != repl.ExitFailed || !bytes.HasPrefix(got, []byte("error: ")) || !bytes.Contains(got, []byte("2>&1")) {
			t.Errorf("shared with standard error: status %d: %q", status, got)
		}
	})
}

// The table format counts all changed keys and lists 20. JSON and CSV list all.
func TestShellDiffOfManyKeysIsShort(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("snap; kv table t text int")
		puts := make([]client.Put, 1000)
		for i := range puts {
			puts[i] = client.Put{Key: fmt.Sprintf("\x1b[2J%04d", i), Value: []byte("1")}
		}
		testcluster.Must[[]client.TableRow](t)(l.conn.TablePutBatch(t.Context(), "t", puts))
		_, out, said := l.run(repl.Options{}, "snap diff last")
		if strings.Count(out, "\n") != 2+20 || !strings.Contains(out, "added, 1000 keys added") || !strings.Contains(out, `key "\x1b[2J0000"`) || !strings.Contains(said, "980 are omitted") {
			t.Errorf("%s%s", out, said)
		}
		for _, output := range []string{"json", "csv"} {
			if _, out, said := l.run(repl.Options{Output: output}, "snap diff last"); strings.Count(out, "key_added") != len(puts) {
				t.Errorf("%s: %.300s%s", output, out, said)
			}
		}
	})
}

func TestShellBackupsArePrivate(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("snap")
		for _, command := range []string{"snap save last ", "sysdump "} {
			dir := t.TempDir()
			shellWriteFile(t, dir+"/old", "")
			if err := os.Chmod(dir+"/old", 0o666); err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{dir + "/old", dir + "/new"} {
				l.do(command + name)
				if info := testcluster.Must[os.FileInfo](t)(os.Stat(name)); info.Mode() != 0o600 {
					t.Errorf("%s%s: mode %v", command, name, info.Mode())
				}
			}
		}
	})
}

func TestShellSnapshotListsTheNamesOfItsTime(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("m 100 as earlier; snap; name rm earlier; name _ later")
		if got := l.do("snap t last"); !strings.Contains(got, "earlier") || strings.Contains(got, "later") {
			t.Errorf("the snapshot's listing is\n%s", got)
		}
		if got := l.do("t"); strings.Contains(got, "earlier") || !strings.Contains(got, "later") {
			t.Errorf("the heap's listing is\n%s", got)
		}
	})
}

func TestShellReadsCreateNoFileByMistake(t *testing.T) {
	shellTestAlone(t, func(t *testing.T, l *shellLauncher) {
		l.do(`kv table t text any; ns add todo; doc add todo/a {"_id":"milk"}; snap`)
		for _, c := range []struct{ line, file, says string }{
			{"doc r todo/a @0", "", "is an entry position"},
			{"snap doc last todo/a @0", "", "is an entry position"},
			{"doc r todo/a milk", "", "is the id of an entry"},
			{"keys user:1", "", "`kv ls TABLE`"},
			{`keys "user:1"`, "", "`kv ls TABLE`"},
			{"keys t", "", "`kv ls t`"},
			{"receipt on", "", "`set receipts on`"},
			{"receipt 1-0-17", "", "only the last change"},
			{`doc r todo/a "@0"`, "@0", ""},
			{"doc r todo/a ./milk", "milk", ""},
			{"keys ./user:1", "user:1", ""},
			{"keys keys-14:00.txt", "keys-14:00.txt", ""},
		} {
			status, _, said := l.run(repl.Options{}, c.line)
			files, _ := filepath.Glob("*")
			if strings.Join(files, "|") != c.file || (status == repl.ExitOK) != (c.file != "") || !strings.Contains(said, c.says) {
				t.Errorf("%s: made %q and said %q; want %q and %q", c.line, files, said, c.file, c.says)
			}
			_ = os.Remove(c.file)
		}
	})
}

// shellLagging gets its directory from a node that is behind.
type shellLagging struct {
	*client.Heap
	old *message.Directory
}

func (h shellLagging) Directory(context.Context) (*message.Directory, error) { return h.old, nil }

func TestShellChecksTheNewestSnapshot(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		h := shellLagging{l.conn.Heap, testcluster.Must[*message.Directory](t)(l.conn.Directory(t.Context()))}
		l.do("m 100; snap")
		if _, out, said := l.run(repl.Options{Heap: h}, "snap check"); !strings.Contains(out, l.snapshots()[0].ID[:8]) {
			t.Error(out, said)
		}
	})
}
