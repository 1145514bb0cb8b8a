package integration_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// run runs a shell on the cluster, and returns its exit status, standard output and standard error. o.Heap may wrap the cluster's.
func (l *shellLauncher) run(o repl.Options, commands ...string) (status int, out, said string) {
	var a, b shellBuffer
	usual := l.options()
	o.Heap, o.Control, o.Grapher, o.Begin = cmp.Or(o.Heap, usual.Heap), usual.Control, usual.Grapher, usual.Begin
	o.Out, o.Err, o.Commands = &a, &b, append(o.Commands, commands...)
	if o.In == nil {
		o.In = strings.NewReader("")
	}
	status = repl.Run(l.T.Context(), o)
	return status, a.take(), b.take()
}

// do runs commands that must succeed, and returns their output.
func (l *shellLauncher) do(commands ...string) string {
	l.T.Helper()
	status, out, said := l.run(repl.Options{}, commands...)
	if status != repl.ExitOK {
		l.T.Fatalf("%.200q: %s", commands, said)
	}
	return out
}

// shellTest runs a test on a cluster with one node and one company.
func shellTest(t *testing.T, test func(*testing.T, *shellLauncher)) {
	t.Helper()
	testcluster.Run(t, func(t *testing.T) { test(t, newShellLauncher(t, 1, testcluster.Companies(1))) })
}

// shellTestAlone is shellTest for a test that uses the working directory or the environment.
func shellTestAlone(t *testing.T, test func(*testing.T, *shellLauncher)) {
	t.Helper()
	shellRunAlone(t, func(t *testing.T) { test(t, newShellLauncher(t, 1, testcluster.Companies(1))) })
}

// shellFirst is the address of a cluster's first allocation.
const shellFirst = "0x500000001000"

// The shell asks for at most shellPage rows, and shellPiece bytes, at a time (REPL6).
const shellPage, shellPiece = 1000, 8 << 20

// An allocation with an unknown outcome can be repeated, and happens once.
func TestShellAgain(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("t")
		l.Host(0).Stall(true)
		for line, hint := range map[int]string{0: "m 100"} {
			_, _ = line, hint
		}
		for _, line := range []string{"m 100", "again", "r " + shellFirst + " 1"} {
			status, _, said := l.run(repl.Options{Timeout: time.Second}, line)
			if status != repl.ExitFailed || strings.Contains(said, "run `again` to retry") == (line[0] == 'r') {
				t.Errorf("%s: %d %s", line, status, said)
			}
		}
		l.Host(0).Stall(false)
		if out := l.do("again; r _ 1"); !strings.HasPrefix(out, shellFirst+"\n") {
			t.Error(out)
		}
		if status, _, _ := l.run(repl.Options{}, "again"); status != repl.ExitFailed || strings.Count(l.do("t"), "0x5") != 1 {
			t.Errorf("status %d after the outcome is known; the heap has\n%s", status, l.do("t"))
		}
	})
}

// Every command ends without an answer, also one that has no limit for its whole run.
func TestShellCommandsEndWithoutAnAnswer(t *testing.T) {
	shellTestAlone(t, func(t *testing.T, l *shellLauncher) {
		shellPrepareFiles(t)
		l.do("m 100; job add x module")
		l.Host(0).Stall(true)
		for _, line := range []string{"t", "d net", "d @", "w @ hello.txt", "r @ out", "reg r 7", "reg r 7 out", "reg w 7 x", "reg load 7 hello.txt", "reg ls", "reg at 0 7",
			"reg who 7", "reg members", "reg spread 0", "job sum 7", "job add x module", "job rm x", "job ls", "lease @ w", "release @", "leases", "sync", "sync @"} {
			if status, out, said := l.run(repl.Options{Timeout: 100 * time.Millisecond}, strings.ReplaceAll(line, "@", shellFirst)); status != repl.ExitFailed {
				t.Errorf("%s: status %d, printed %q, said %q", line, status, out, said)
			}
		}
		if _, err := os.Stat("out"); err == nil {
			t.Error("REPL5: a failed read created its file")
		}
		if status, _, said := l.run(repl.Options{Timeout: 100 * time.Millisecond}, "kill 0"); status != repl.ExitOK {
			t.Errorf("kill needs no answer, but: %s", said)
		}
	})
}

// shellProbe counts what a shell asks of the heap, and can make one piece of a transfer fail.
type shellProbe struct {
	*client.Heap
	failAt message.Addr

	mu             sync.Mutex
	pages, largest int
}

func (p *shellProbe) count(n *int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*n++
}

func (p *shellProbe) Table(ctx context.Context, from message.Addr, limit int) ([]message.Allocation, error) {
	p.count(&p.pages)
	return p.Heap.Table(ctx, from, limit)
}

func (p *shellProbe) ListRegisters(ctx context.Context, n message.NodeID, from uint64, most int) ([]client.RegisterEntry, error) {
	p.count(&p.pages)
	return p.Heap.ListRegisters(ctx, n, from, most)
}

func (p *shellProbe) transfer(size int, a message.Addr) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.largest = max(p.largest, size); a == p.failAt {
		return message.Errorf(message.Unavailable, "company 1 has no majority; nothing was changed")
	}
	return nil
}

func (p *shellProbe) ReadAt(ctx context.Context, b []byte, a message.Addr) error {
	if err := p.transfer(len(b), a); err != nil {
		return err
	}
	return p.Heap.ReadAt(ctx, b, a)
}

func (p *shellProbe) Write(ctx context.Context, b []byte, a message.Addr) (client.Written, error) {
	if err := p.transfer(len(b), a); err != nil {
		return client.Written{}, err
	}
	return p.Heap.Write(ctx, b, a)
}

// REPL6: 25,000 allocations are listed page by page, in each format.
func TestShellLongTable(t *testing.T) {
	slow.Thorough(t)
	slow.Sequential(t)
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		const n = 25_000
		testcluster.Must[[]message.Addr](t)(l.conn.MallocBatch(t.Context(), slices.Repeat([]uint64{1}, n)))
		for _, output := range shellOutputs {
			p := &shellProbe{Heap: l.conn.Heap}
			status, out, said := l.run(repl.Options{Heap: p, Output: output}, "t")
			if status != repl.ExitOK || p.pages != n/shellPage+1 {
				t.Fatalf("%s: status %d after %d pages: %s", output, status, p.pages, said)
			}
			var v struct{ Allocations []message.Allocation }
			switch lines := strings.Split(strings.TrimSpace(out), "\n"); {
			case output == "json":
				if err := json.Unmarshal([]byte(out), &v); err != nil || len(v.Allocations) != n {
					t.Errorf("%d allocations, %v", len(v.Allocations), err)
				}
			case len(lines) != n+1:
				t.Errorf("%s: %d lines", output, len(lines))
			case output == "table" && slices.ContainsFunc(lines[1:], func(line string) bool { return len(line) != len(lines[1]) }):
				t.Error("the columns move from page to page")
			}
		}
	})
}

// A write that would not fit changes nothing, and a large one goes in bounded pieces.
func TestShellFiles(t *testing.T) {
	shellTestAlone(t, func(t *testing.T, l *shellLauncher) {
		p := &shellProbe{Heap: l.conn.Heap}
		o, data := repl.Options{Heap: p}, strings.Repeat("0123456789abcdef", (9<<20)/16)
		shellWriteFile(t, "in", data)
		status, out, said := l.run(o, "m 9MiB as big; w _ in; w _+1 in; r _ out")
		if got, _ := os.ReadFile("out"); status != repl.ExitFailed || string(got) != data || p.largest > shellPiece || !strings.Contains(said, "left from that address") {
			t.Fatalf("status %d, printed %q, said %q; %d bytes, at most %d at once", status, out, said, len(got), p.largest)
		}
		big := testcluster.Must[message.Addr](t)(l.conn.Named(t.Context(), "big"))
		p.failAt = big + shellPiece
		if status, _, said := l.run(o, "w big in"); status != repl.ExitFailed || !strings.Contains(said, "only the first 8 MiB of 9 MiB were written") {
			t.Errorf("a write that failed halfway: %q", said)
		} else if strings.Contains(said, "nothing was changed") {
			t.Errorf("a write that failed halfway said %q, want no claim that nothing was changed", said)
		}
		if err := errors.Join(os.WriteFile("old", []byte("old"), 0o640), os.Symlink("old", "link")); err != nil {
			t.Fatal(err)
		}
		status, _, said = l.run(o, "r big old")
		if got, _ := os.ReadFile("old"); status != repl.ExitFailed || string(got) != "old" {
			t.Errorf("REPL5: the file has %d bytes after %q", len(got), said)
		}
		l.do("r big link 3; graph g.dot; d big dump")
		info, _ := os.Stat("old")
		if got, _ := os.ReadFile("old"); string(got) != "012" || info.Mode().Perm() != 0o640 {
			t.Errorf("through a link: %q, mode %v", got, info.Mode())
		}
		if dump, _ := os.ReadFile("dump"); !bytes.HasPrefix(dump, []byte(big.String()+": 9 MiB,")) {
			t.Errorf("the dump begins %.80q", dump)
		}
		if names, _ := filepath.Glob(".*"); len(names) > 0 {
			t.Errorf("left behind: %v", names)
		}
	})
}

// A read of more than one piece is streamed, as a hex dump and as base64.
func TestShellLargeRead(t *testing.T) {
	slow.Skip(t)
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		p := &shellProbe{Heap: l.conn.Heap}
		address, _, _ := strings.Cut(l.do("m 10MiB as big; w _+9999990 3 end"), "\n")
		_, out, _ := l.run(repl.Options{Heap: p}, "r big 10000000")
		if want := address + "  00 00 00 00 00 00 00 00  00 00 00 00 00 00 00 00  |................|\n*\n"; !strings.HasPrefix(out, want) || !strings.Contains(out, "end") {
			t.Errorf("%q", out)
		}
		_, out, _ = l.run(repl.Options{Heap: p, Output: "json"}, "r big 10000000")
		var v struct{ Data []byte }
		if err := json.Unmarshal([]byte(out), &v); err != nil || len(v.Data) != 10_000_000 || string(v.Data[9999990:9999993]) != "end" {
			t.Errorf("%d bytes, %v", len(v.Data), err)
		}
		if p.largest > shellPiece {
			t.Errorf("REPL6: %d bytes at once", p.largest)
		}
	})
}

// Numbers mean the same in every command.
func TestShellNumbers(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		out := l.do("m 0x10; m 010; add 0x500000001000 010; add 87960930226176 08; add _ +1")
		if want := "0x500000001000\n0x500000001010\n0\n10\n0\n"; out != want {
			t.Errorf("printed %q, want %q", out, want)
		}
		if got, want := l.do("t 01; log 01 02"), l.do("t 1; log 1 2"); got != want || strings.Count(got, "\n") != 5 {
			t.Errorf("printed %q, want %q", got, want)
		}
	})
}

// shellSomeLeases is a heap that can list only some of its leases.
type shellSomeLeases struct {
	*client.Heap
	err   error
	asked int
}

func (h *shellSomeLeases) Leases(ctx context.Context) ([]message.Lease, error) {
	h.asked++
	all, err := h.Heap.Leases(ctx)
	return all, cmp.Or(err, h.err)
}

// The table of allocations asks for the leases once, and is printed without them too. `leases` prints those that it got.
func TestShellIncompleteLeases(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do(strings.Repeat("m 1;", 25) + "lease _ w")
		down := message.Errorf(message.Unavailable, "company 2 has no majority")
		for _, c := range []struct {
			err       error
			says, not string
		}{
			{nil, "25 allocations, 25 bytes", "not shown"},
			{down, "; some leases are not shown: company 2 has no majority", ""},
			{context.DeadlineExceeded, "did not respond in time", ""},
		} {
			h := &shellSomeLeases{Heap: l.conn.Heap, err: c.err}
			status, out, said := l.run(repl.Options{Heap: h}, "t")
			if status != repl.ExitOK || strings.Count(out, "\n") != 26 || !strings.Contains(said, c.says) || c.not != "" && strings.Contains(said, c.not) || h.asked != 1 {
				t.Errorf("%v: status %d, printed %q, said %q, asked %d times", c.err, status, out, said, h.asked)
			}
		}
		o := repl.Options{Heap: &shellSomeLeases{Heap: l.conn.Heap, err: down}}
		status, out, said := l.run(o, "leases")
		if status != repl.ExitFailed || !strings.Contains(out, shellFirst+"  4096  w ") || !strings.Contains(said, "the list of leases is incomplete: company 2 has no majority") {
			t.Errorf("status %d, printed %q, said %q", status, out, said)
		}
		o.Output = "json"
		_, out, _ = l.run(o, "leases")
		var v struct {
			OK     bool
			Error  struct{ Code string }
			Leases []message.Lease
		}
		if err := json.Unmarshal([]byte(out), &v); err != nil || v.OK || v.Error.Code != "unavailable" || len(v.Leases) != 1 || v.Leases[0].LeftMS == 0 {
			t.Errorf("%s: %v", out, err)
		}
	})
}

// A lease of an unreachable node is reported with the codes that scripts look for.
func TestShellLeasedBySomebodyElse(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1))
		l.do("lead all 0; m 10 as x")
		if status, _, said := l.run(repl.Options{Heap: l.Nodes[1].Heap()}, "lease x w"); status != repl.ExitOK {
			t.Fatal(said)
		}
		l.do("pause 1")
		if _, out, _ := l.run(repl.Options{Output: "json", Timeout: time.Second}, "lease x r; release x"); !strings.Contains(out, `"code":"leased"`) || !strings.Contains(out, `"code":"fenced"`) {
			t.Error(out)
		}
		l.do("resume 1")
	})
}

// `receipt` proves the last change, or says why it cannot. It never proves an earlier one.
func TestShellReceiptIsOfTheLastChange(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		const earlier = ""
		l.do("ns add todo; kv table t text any")
		for lines, want := range map[string]string{
			"w g 3 def":                      "`w`, was made while receipts were off",
			"write g 3 def\nset receipts on": "`w`, was made while receipts were off",
			"add g 1\nr g 8":                 "`add`, was made while",
			"cas g 1 2":                      "`cas`, was made while",
			"f g":                            "`f`, was made while",
			"kv put t k 1":                   "`kv put`, was made while",
			`doc add todo/a {"a":1}`:         "`doc add`, was made while",
			"watch --times 1 add g 1":        "`add`, was made while",
			"begin\nw g 1 x\ncommit":         "`commit`, was made while",
			"set receipts on\nreg w 1 x":     "`reg w`, has no receipt",
			"reg w 1 x":                      "`reg w`, has no receipt",
			"set receipts on\nname rm g":     "`name rm`, has no receipt",
			"set receipts on\nsnap restore last --yes": "`snap restore`, has no receipt",

			"set receipts off\nr g 3\nt\nsnap\nkv ls t\nname ls\nclock 0 +1ms": earlier,
			"cas g 5 6":             earlier,
			"w g 9 short":           earlier,
			"begin\nw g 1 x\nabort": earlier,
			"begin\nr g 1\ncommit":  earlier,
		} {
			l.run(repl.Options{}, "f g; name rm g")
			_, out, said := l.run(repl.Options{In: strings.NewReader("m 100 as g; snap; set receipts on; add g 1; set receipts off\n" + lines + "\nreceipt\n")})
			if !strings.Contains(said, want) || (want == earlier) == strings.Contains(said, "the last change") {
				t.Errorf("%q: printed %q and said %q, want %q", lines, out, said, want)
			}
		}
	})
}

// No arrangement of the words of an example causes a panic once the cluster has answered. TestPermutedArguments in package repl
// covers more lines, up to their first request.
func TestShellPermutedExamples(t *testing.T) {
	slow.Thorough(t)
	slow.Sequential(t)
	t.Setenv("EDITOR", "")
	t.Setenv("VISUAL", "")
	shellTestAlone(t, func(t *testing.T, l *shellLauncher) {
		random := rand.New(rand.NewPCG(1, 1))
		for _, example := range repl.Examples() {
			for round := range 4 {
				words := strings.Fields(example)
				if i := 1 + random.IntN(len(words)); i < len(words) && round > 0 {
					j := 1 + random.IntN(len(words)-1)
					words = [][]string{slices.Delete(slices.Clone(words), i, i+1), slices.Insert(slices.Clone(words), i, words[j]), slices.Replace(slices.Clone(words), i, i+1, words[j])}[round-1]
				}
				var out shellBuffer
				o := l.options()
				o.Heap, o.Control, o.Out, o.Err, o.In = shellSteady{l.conn.Heap}, nil, &out, &out, strings.NewReader("")
				o.Commands = []string{"m 100", strings.Join(words, " ")}
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond) // some commands wait
				repl.Run(ctx, o)
				cancel()
				if got := out.take(); strings.Contains(got, "internal error:") {
					t.Errorf("%q: %s", words, got)
				}
			}
		}
	})
}
