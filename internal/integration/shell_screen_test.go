package integration_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"

	"dmalloc/client"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// smallScreen collects a shell's output, and has the descriptor of a terminal of 80x24. Nothing is written to that terminal, because
// waiting for a real device would stop virtual time.
type smallScreen struct {
	shellBuffer
	fd uintptr
}

func (s *smallScreen) Fd() uintptr { return s.fd }

var (
	controlSequence = regexp.MustCompile(`.*\r\x1b\[K|\x1b\[[0-9;]*m`) // erased progress, and colors
	spaces          = regexp.MustCompile(` +`)
)

// atTerminal runs a line at a terminal, and checks its exit status and that its output fits 80 columns. It returns the output
// without colors, and with single spaces between columns.
func (l *shellLauncher) atTerminal(t *testing.T, heap *client.Heap, line string, status int) string {
	t.Helper()
	master, terminal, err := pty.Open()
	if err != nil {
		t.Skip("no pseudo-terminal here:", err)
	}
	defer master.Close()
	defer terminal.Close()
	if err := pty.Setsize(terminal, &pty.Winsize{Rows: 24, Cols: 80}); err != nil {
		t.Fatal(err)
	}

	screen := &smallScreen{fd: terminal.Fd()}
	o := l.options()
	o.Heap = heap
	o.In = strings.NewReader("")
	o.Out, o.Err = screen, screen
	o.Commands = []string{line}
	got := repl.Run(t.Context(), o)

	text := controlSequence.ReplaceAllString(screen.take(), "")
	if got != status {
		t.Errorf("`%s` exits with %d, want %d:\n%.2000s", line, got, status, text)
	}
	for row := range strings.Lines(text) {
		if width := tty.Width(strings.TrimSuffix(row, "\n")); width > 80 {
			t.Fatalf("`%s` prints %d columns, want at most 80: %s", line, width, row)
		}
	}
	return spaces.ReplaceAllString(text, " ")
}

// newShellHeap returns the heap of another shell, which has listed nothing yet.
func (l *shellLauncher) newShellHeap(t *testing.T) *client.Heap {
	d := testcluster.Must[*message.Directory](t)(l.conn.Directory(t.Context()))
	conn := testcluster.Must[*client.Conn](t)(client.Connect(d, 0, l.processes, l.Faults, l.Options()))
	t.Cleanup(func() { _ = conn.Close() })
	return conn.Heap
}

func TestTerminalShowsHoles(t *testing.T) {
	withOneCompany(t, 3, func(t *testing.T, l *shellLauncher) {
		l.do("m 128 as a; m 32 as b; m 100 as c; m 32 as d; m 32 as e; f a; f c; f e")
		const (
			first  = "0x500000001000 128 bytes hole\n"
			b      = "0x500000001080 32 bytes company 1 on 0,1,2 allocated b\n"
			second = "0x5000000010a0 112 bytes hole\n"
			d      = "0x500000001110 32 bytes company 1 on 0,1,2 allocated d\n"
			header = "address size blocks state name\n"
		)
		for line, want := range map[string]string{
			"t":                header + first + b + second + d + "2 allocations, 64 bytes; 2 holes, 240 bytes\n",
			"t 1":              header + first + b + second + "1 allocation, 32 bytes; 2 holes, 240 bytes\n",
			"t 0x5000000010a0": header + second + d + "1 allocation, 32 bytes; 1 hole, 112 bytes\n",
			"t d":              header + d + "1 allocation, 32 bytes\n",
		} {
			if got := l.atTerminal(t, l.conn.Heap, line, repl.ExitOK); got != want {
				t.Errorf("`%s` prints\n%swant\n%s", line, got, want)
			}
		}
		l.prints(t, "t", "2 allocations, 64 bytes\n", "!hole")
		for _, output := range []string{"json", "csv"} {
			l.lists(t, output, "t", repl.ExitOK, "0x500000001110", "!hole")
		}

		wantTexts(t, "coalescing", l.atTerminal(t, l.conn.Heap, "f b; t", repl.ExitOK), "0x500000001000 272 bytes hole\n"+d)

		// The values of a table take addresses between two allocations, but are not a hole.
		l.do("m 272; kv table t text any; kv put t k \"" + strings.Repeat("x", 9000) + "\"; m 1MiB as last")
		holes := regexp.MustCompile(`(?m)^(0x\w+) .* hole$`).FindAllStringSubmatch(l.atTerminal(t, l.conn.Heap, "t", repl.ExitOK), -1)
		if len(holes) != 1 || holes[0][1] != "0x500000001130" {
			t.Errorf("the holes are %q, want only the rest of the first page", holes)
		}
	})
}

func TestTerminalShowsOldRows(t *testing.T) {
	slow.Thorough(t)
	withListings(t, func(t *testing.T, l *shellLauncher) {
		for _, fault := range []struct{ begin, end, owners, legend string }{
			{"pause 0; pause 1", "resume 0; resume 1", "[0],[1],2", "nodes 0,1 are paused"},
			{"partition 0|1|2,3,4", "heal", "0,1,2", "!is down"},
			{"kill 0 1", "", "[0],[1],2", "nodes 0,1 are dead"},
		} {
			fresh := l.newShellHeap(t)
			l.do(fault.begin + "; sleep 3s")
			begin := time.Now()
			got := l.atTerminal(t, fresh, "t", repl.ExitFailed)
			if took := time.Since(begin); took > 2*time.Second {
				t.Errorf("after `%s`, `t` takes %v of virtual time, want at most 2s", fault.begin, took)
			}
			wantTexts(t, fault.begin, got, "company 1 on "+fault.owners+" allocated (old) b1\n", "company 3 on 2,3,4 allocated b3\n",
				fault.legend, "(old) rows may be out of date", "the result is incomplete")
			wantTexts(t, fault.begin, l.atTerminal(t, fresh, "t company 3", repl.ExitOK), "b3", "!old")
			l.prints(t, "t", "!old", "!b1", "![0]")
			l.do(fault.end + "; sleep 3s")
		}

		// Without any replica of company 1, only a shell that has listed it can tell.
		knowing, fresh := l.newShellHeap(t), l.newShellHeap(t)
		l.atTerminal(t, knowing, "t", repl.ExitFailed)
		l.do("kill 2; sleep 3s")
		wantTexts(t, "remembered", l.atTerminal(t, knowing, "t", repl.ExitFailed),
			"company 1 on [0],[1],[2] allocated (old) b1\n", "company 1 as listed")
		wantTexts(t, "unknown", l.atTerminal(t, fresh, "t", repl.ExitFailed), "!b1", "allocated (old) b2\n")
	})
}

// The key to the marks is on the first screen of a table that needs several. A failed lookup knows whether it was for a read.
func TestTerminalExplainsAnOutageFirst(t *testing.T) {
	withOneCompany(t, 3, func(t *testing.T, l *shellLauncher) {
		l.do(strings.Repeat("m 16;", 30) + "m 16 as b; kill 0 1; sleep 3s")
		fresh := l.newShellHeap(t)
		above, _, _ := strings.Cut(l.atTerminal(t, fresh, "t", repl.ExitFailed), "0x5")
		wantTexts(t, "above the rows", above, "[N] is an owner that is down", "(old) rows may be out of date")

		for line, want := range map[string]string{"r b 4": "nothing was read", "w b 1 x": "nothing was changed"} {
			got := strings.Join(strings.Fields(l.atTerminal(t, fresh, line, repl.ExitFailed)), " ")
			wantTexts(t, line, got, "look up the name", want)
		}
	})
}

// A long table is printed page by page. A later row with a wide cell must still fit, and no row or hole may be lost between pages.
func TestTerminalShowsLongTables(t *testing.T) {
	slow.Thorough(t)
	withOneCompany(t, 3, func(t *testing.T, l *shellLauncher) {
		const count = shellPage + 100
		l.do(strings.Repeat("m 16;", 2*count) + "m 16 as " + strings.Repeat("n", 30))
		var frees []string
		for i := range count {
			frees = append(frees, fmt.Sprintf("f %s+%d", shellFirst, 32*i+16))
		}
		l.do(frees...)

		check := func(status int, state string) {
			got := l.atTerminal(t, l.newShellHeap(t), "t", status)
			allocations, holes := strings.Count(got, " allocated"), strings.Count(got, "16 bytes hole"+state+"\n")
			if allocations != count+1 || holes != count {
				t.Errorf("`t` shows %d allocations and %d holes%s, want %d and %d", allocations, holes, state, count+1, count)
			}
		}
		check(repl.ExitOK, "")
		l.do("sleep 1s; kill 0 1")
		check(repl.ExitFailed, " (old)")
	})
}

func TestTerminalStatusStatesEachFaultOnce(t *testing.T) {
	slow.Thorough(t)
	for _, nodes := range []int{5, 20} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) { checkBriefStatus(t, nodes) })
	}
}

// memoryWarning depends on the other tests, because all nodes report the memory of this process.
var memoryWarning = regexp.MustCompile(`warning: node \d+ is using [^;]*;\srun\s.memory.\sfor\sa\sbreakdown\n`)

func checkBriefStatus(t *testing.T, nodes int) {
	others := "2"
	for n := 3; n < nodes; n++ {
		others += fmt.Sprint(",", n)
	}
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, nodes, testcluster.Companies(nodes), testcluster.ReplaceAfter(time.Hour))
		for _, c := range []struct {
			begin, end string
			once       []string
		}{
			{"kill 1", "revive 1", []string{"node 1", "node 1: dead (killed); run `revive 1`", "revive", "1 of 3 owners missing"}},
			{"pause 1; pause 3", "resume 1; resume 3", []string{"nodes 1,3", "paused", "run `resume 1 3`"}},
			{"partition 0,1|" + others, "heal", []string{"partition", "`heal`"}},
			{"raft hold 1", "raft release", []string{"`raft step`", "`raft release`"}},
			{"kill 0 1 2 3", "", []string{"nodes 0,1,2,3: dead (killed); run `revive 0 1 2 3`", "kill", "0 of 3 owners available"}},
		} {
			l.do(c.begin + "; sleep 10s")
			got := memoryWarning.ReplaceAllString(l.atTerminal(t, l.conn.Heap, "status", repl.ExitOK), "")
			t.Logf("%d nodes, after `%s`:\n%s", nodes, c.begin, got)
			if lines := strings.Count(got, "\n"); lines > 22 {
				t.Errorf("%d nodes, `%s`: `status` has %d lines, want at most 22", nodes, c.begin, lines)
			}
			for _, text := range c.once {
				if n := strings.Count(got, text); n != 1 {
					t.Errorf("%d nodes, `%s`: `status` has %q %d times, want once", nodes, c.begin, text, n)
				}
			}
			l.prints(t, "status", "injected faults: ", "injected fault: ")
			l.do(c.end + "; sleep 10s")
		}
	})
}
