package integration_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/group"
)

// patience is the timeout of a command that is not meant to time out.
const patience = time.Minute

// startGroups returns a cluster of three companies after the setup, and an allocation in each of them.
func startGroups(t *testing.T, options ...testcluster.Option) (*testcluster.Cluster, *counted, []string) {
	c := testcluster.New(t, 3, append([]testcluster.Option{testcluster.Companies(3)}, options...)...)
	h := &counted{Heap: c.Dial(0).Heap}
	return c, h, strings.Fields(mustRun(t, h, groupSetup))[:3]
}

func TestLongRunsNeedNoSingleRequests(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		_, h, at := startGroups(t)
		const n = 4 * group.MaxOps
		out, _ := runScript(t.Context(), repl.Options{Heap: h, Commands: []string{repeat(n, "kv put any k%[1]d %[1]d")}}, "")
		puts := strings.Fields(out)
		for i := range n {
			row := testcluster.Must[client.TableRow](t)(h.Heap.TableGet(t.Context(), "any", fmt.Sprint("k", i)))
			if want := "@" + message.IndexText(row.Version); puts[2*i+1] != want {
				t.Fatalf("put %d printed %s, want %s", i, puts[2*i+1], want)
			}
		}
		if got, _ := runScript(t.Context(), repl.Options{Heap: h, Commands: []string{repeat(n, "kv get any k%[1]d")}}, ""); got != repeat(n, "%[1]d") {
			t.Errorf("the gets printed\n%s", got)
		}
		mustRun(t, h, strings.ReplaceAll(mustRun(t, h, repeat(100, "m 16")), "0x", "f 0x"))
		if left, err := h.Table(t.Context(), 0, 100); len(left) != len(at) {
			t.Errorf("%d allocations are left: %v", len(left), err)
		}
		if h.changeGroups != 5 || h.readGroups != 4 || h.singles != 0 {
			t.Errorf("%+v", *h)
		}

		// A write's index lies between those of the single writes around it, in every company.
		writes := "w " + strings.Join(at, " 1 x\nw ") + " 1 x"
		out, _ = runScript(t.Context(), repl.Options{Heap: h, Output: "json"}, writes+"\necho\n"+repeat(10, writes)+"echo\n"+writes)
		indexes := map[string][]uint64{}
		for line := range strings.Lines(out) {
			var r struct {
				Address string
				Index   uint64
			}
			if err := json.Unmarshal([]byte(line), &r); err != nil {
				t.Fatal(err, line)
			}
			indexes[r.Address] = append(indexes[r.Address], r.Index)
		}
		for _, a := range at {
			if x := indexes[a]; len(x) != 12 || x[0] >= x[1] || x[1] != x[10] || x[10] >= x[11] {
				t.Errorf("the writes at %s have the indexes %v", a, x)
			}
		}
	})
}

// The puts of a group have distinct, growing versions, also where they repeat a key.
func TestVersionsOfRepeatedKeys(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		_, h, _ := startGroups(t)
		puts := strings.Fields(mustRun(t, h, repeat(3, repeat(30, "kv put ints %[1]d 1"))))
		last := map[string]uint64{}
		for pair := range slices.Chunk(puts, 2) {
			version := testcluster.Must[uint64](t)(message.ParseIndex(pair[1][1:]))
			if version <= last[pair[0]] {
				t.Errorf("%s has version %d after %d", pair[0], version, last[pair[0]])
			}
			last[pair[0]] = version
		}
		for name, version := range last {
			mustRun(t, h, fmt.Sprintf("kv put ints %s --if %d 2", strings.TrimPrefix(name, "ints/"), version))
		}
		if h.changeGroups != 1 {
			t.Errorf("%+v", *h)
		}
	})
}

// A writer counts up in places all over the cluster, and a reader goes through them backwards. It must never see a count decrease.
func TestOtherClientsSeeTheOrderOfLines(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c, h, at := startGroups(t)
		var changes, reads []string
		for i := range 30 {
			change, read := fmt.Sprintf("kv put ints %d 1%%[1]d", i), fmt.Sprint("kv get ints ", i)
			if i%2 == 0 {
				change, read = fmt.Sprintf("w %s+%d 4 1%%[1]d", at[i%3], 4*i), fmt.Sprintf("r %s+%d 4", at[i%3], 4*i)
			}
			changes, reads = append(changes, change), append([]string{read}, reads...)
		}
		round := func(n int) string {
			return strings.ReplaceAll(strings.Join(changes, "\n"), "%[1]d", fmt.Sprintf("%03d", n))
		}
		other := c.Dial(1).Heap
		for _, x := range []struct{ writer, reader api.Heap }{{h, single{other}}, {single{other}, h}, {h, other}} {
			mustRun(t, x.writer, round(0))
			writing, done := context.WithCancel(t.Context())
			var writer sync.WaitGroup
			writer.Go(func() {
				defer done()
				for n := range 15 {
					if out, status := runScript(t.Context(), repl.Options{Heap: x.writer}, round(n)); status != repl.ExitOK {
						t.Error(out)
					}
				}
			})
			for writing.Err() == nil {
				out, status := runScript(t.Context(), repl.Options{Heap: x.reader}, strings.Join(reads, "\n")+"\n")
				if status != repl.ExitOK || !slices.IsSorted(strings.Fields(out)) {
					t.Errorf("the reader saw %q", out)
				}
			}
			writer.Wait()
		}
		if h.changeGroups == 0 || h.readGroups == 0 {
			t.Errorf("%+v", *h)
		}
	})
}

func TestPipeIsAnsweredWithoutFurtherLines(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		_, h, _ := startGroups(t)
		in, toShell := io.Pipe()
		fromShell, out := io.Pipe()
		var shell sync.WaitGroup
		shell.Go(func() {
			repl.Run(t.Context(), repl.Options{Heap: h, In: in, Out: out, Err: io.Discard, Timeout: patience})
		})
		defer shell.Wait()
		defer toShell.Close()
		answers := bufio.NewScanner(fromShell)
		for _, text := range []string{"kv put ints 1 1\n", repeat(20, "kv put ints %[1]d 1") + "kv put ints", " 1 2\n"} {
			_, _ = io.WriteString(toShell, text)
			for range strings.Count(text, "\n") {
				if !answers.Scan() || !strings.HasPrefix(answers.Text(), "ints/") {
					t.Fatalf("the answer is %q", answers.Text())
				}
			}
		}
		if h.changeGroups != 1 || h.singles != 2 {
			t.Errorf("%+v", *h)
		}
	})
}

func TestGroupIsReportedInFull(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		_, h, _ := startGroups(t)
		script := repeat(group.MaxOps+20, "kv put ints %[1]d 1")
		check := func(ctx context.Context, want string) {
			t.Helper()
			out, status := runScript(ctx, repl.Options{Heap: h, StopOnError: true, Commands: []string{script}}, "")
			keys := strings.TrimSpace(mustRun(t, h, "kv count ints"))
			if status != repl.ExitFailed || strings.Count(out, want) != group.MaxOps || h.singles != 0 || !strings.HasPrefix(keys, strconv.Itoa(group.MaxOps)) {
				t.Errorf("status %d, %s keys, %d single requests:\n%s", status, keys, h.singles, out)
			}
		}
		h.after = func() error { return message.Errorf(message.Timeout, "timed out; the outcome is unknown") }
		check(t.Context(), "either all of them take effect, or none")
		h.after = func() error { panic("a bug") }
		check(t.Context(), "either all of them take effect, or none")
		interrupted, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		h.after = func() error { interrupt(); return nil }
		check(interrupted, " @")
	})
}

func TestRefusedOnlyIfNothingCanHaveChanged(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, h, at := startGroups(t)
		var changes []client.TxChange
		for _, a := range at {
			changes = append(changes, client.TxChange{Kind: client.TxWrite, Address: testcluster.Must[message.Addr](t)(message.ParseAddr(a)), Data: []byte("x")})
		}
		all := testcluster.Must[message.Allocation](t)(h.MallocWith(t.Context(), 8, client.MallocOptions{Acks: message.AcksAll}))
		apply := func(changes ...client.TxChange) (bool, error) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			_, refused, err := h.ApplyTogether(ctx, changes)
			return refused, err
		}
		c.Stop(2)
		mustRun(t, h, "r "+all.Address.String()+" 1") // waits for a leader
		refused, err := apply(client.TxChange{Kind: client.TxWrite, Address: all.Address, Data: []byte("x")})
		if is := mustRun(t, h, "r "+all.Address.String()+" 1"); err == nil || refused && is == "x\n" {
			t.Errorf("a change that not all owners have: refused %v, %v; the byte is %q", refused, err, is)
		}
		c.Stop(1)
		if refused, err := apply(changes...); err == nil || !refused {
			t.Errorf("a transaction that could not be prepared: refused %v, %v", refused, err)
		}
	})
}

func TestModesWithoutGroups(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		_, h, at := startGroups(t, func(s *message.Settings) { s.WriteBack = true })
		lines := repeat(20, "w "+at[0]+" 1 x") + repeat(20, "r "+at[0]+" 1")
		for _, x := range []struct{ script, want string }{
			{"trace on\n" + lines, "WRITE"},
			{"set timing on\n" + lines, "took"},
			{"set receipts on\n" + lines, "wrote"},
			{lines + "log\n", "write " + at[0]},
			{"lease " + at[0] + " w 30s\n" + lines, "(write-back)"},
		} {
			if out := mustRun(t, h, x.script); !strings.Contains(out, x.want) || h.changeGroups+h.readGroups != 0 {
				t.Fatalf("%+v after\n%s", *h, out)
			}
		}
	})
}

func TestScriptStopsWhereTheHeapIsFull(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		_, h, _ := startGroups(t, func(s *message.Settings) { s.Memory = 1 << 20 })
		out, status := runScript(t.Context(), repl.Options{Heap: h, StopOnError: true}, repeat(2000, `kv put any k%[1]d "`+strings.Repeat("x", 2000)+`"`))
		keys := testcluster.Must[uint64](t)(h.TableCount(t.Context(), "any", ""))
		if status != repl.ExitFailed || h.refusals == 0 || strings.Count(out, "error: ") != 1 || strings.Count(out, " @") != int(keys) {
			t.Errorf("status %d, %d keys, %+v:\n%s", status, keys, *h, out)
		}
	})
}

// The next line acknowledges the request of a group, so the company refuses a copy that arrives later.
func TestLateGroupDoesNotOverwriteLaterLines(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		_, h, at := startGroups(t)
		a := testcluster.Must[message.Addr](t)(message.ParseAddr(at[0]))
		var group, later message.Message
		traceInto := func(m *message.Message) {
			h.SetTrace(func(e client.Event) {
				if e.Message != nil && e.Message.Op.Logged() {
					*m = *e.Message
				}
			})
		}
		traceInto(&group)
		if _, _, err := h.ApplyTogether(t.Context(), []client.TxChange{{Kind: client.TxWrite, Address: a, Data: []byte("1")}}); err != nil {
			t.Fatal(err)
		}
		traceInto(&later)
		mustRun(t, h, "w "+at[0]+" 1 2")
		if group.Op != message.CHANGE || later.Client != group.Client || later.Low <= group.Seq {
			t.Errorf("the write of client %s acknowledges the requests below %d, and the group was request %d of client %s", later.Client, later.Low, group.Seq, group.Client)
		}
	})
}
