//go:build long

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/manual"
	"dmalloc/repl"
	_ "dmalloc/repl/features" // registers the commands whose examples repl.Examples returns
)

// session runs lines on a cluster of its own and returns what was said.
func session(t *testing.T, nodes string, lines []string, flags ...string) (out, errs string) {
	t.Helper()
	dir := t.TempDir()
	for name, size := range map[string]int{"photo.png": 3000, "a name with spaces": 9000, "123": 5000} {
		if err := os.WriteFile(filepath.Join(dir, name), bytes.Repeat([]byte("x"), size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(binary, append([]string{"up", "-q", "-n", nodes, "-o", "json"}, flags...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir, "NO_COLOR=1", "EDITOR=true")
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	_ = cmd.Run() // what failed stands in the answers
	return stdout.String(), stderr.String()
}

func failed(t *testing.T, out, errs string, want int) {
	t.Helper()
	answers := strings.Split(strings.TrimSpace(out), "\n")
	for _, line := range answers {
		if !strings.Contains(line, `"ok":true`) {
			t.Errorf("%s\n%s", line, errs)
		}
	}
	if len(answers) < want {
		t.Errorf("%d answers to %d commands\n%s", len(answers), want, errs)
	}
}

// Every example that h shows works as it stands, given a heap of one page at the first address, the files
// that it names, and nodes in the state that it expects.
func TestHelpExamples(t *testing.T) {
	t.Parallel()
	before := map[string]string{"revive 2": "kill 2", "revive 2 --wipe --yes": "kill 2", "resume 1": "pause 1", "revive all": "kill 2", "resume all": "pause 1",
		"commit": "begin", "abort": "begin", "disk full 2": "kill 2", "corrupt 2": "kill 2", "corrupt 2 --seed 7": "kill 2",
		"release 0x500000001000": "lease 0x500000001000 w", "release _": "lease _ w",
		"raft step from 1 to 0,2": "raft timeout 1", "raft step all": "raft timeout 1",
		"page 0x500000001000": "map 0x500000001000", "receipt": "set receipts on; add 0x500000001000 1"}
	after := map[string]string{"begin": "commit", "kill 2": "revive 2", "kill leader": "revive all", "trace kill 0": "revive 0", "kill 1 2 --yes": "revive 1 2", "kill 2 --power": "revive 2", "pause 1": "resume 1", "set output json": "set output json",
		"disk full 2": "heal; revive 2", "corrupt 2": "revive 2 --wipe --yes", "corrupt 2 --seed 7": "revive 2 --wipe --yes",
		"kill 2 --for 5s": "revive 2", "pause 1 --for 5s": "resume 1", "partition 0,1|2": "heal", "partition 0>1": "heal", "partition 0|1|2 --for 5s": "heal",
		"locks deploy": "unlock deploy"} // a later example would lose the lock, after which the shell refuses changes
	lines := []string{"m 12k"}
	var last, lessons []string
	count := 1
	for _, example := range repl.Examples() {
		switch {
		case example == "exit" || example == "quit" || strings.HasPrefix(example, "echo") || strings.HasPrefix(example, "set output") || example == "heal 3" || strings.HasPrefix(example, "recover") || example == "again":
			continue // they end the session, print no answer, or need the number of a fault that lasts, a company that has lost its majority, or a request that got no answer
		case example == "graph" || example == "graph cluster":
			continue // they open a window; package admin tests them with a fake xdot
		case strings.Contains(example, "--token"):
			continue // it needs the token of a lock that is held
		case strings.HasPrefix(example, "lesson"):
			lessons = append(lessons, example) // they need a cluster of their own
			continue
		case strings.HasPrefix(example, "f "):
			last = append(last, "m 100", example)
			count += 2
			continue
		case strings.HasPrefix(example, "cas _") || strings.HasPrefix(example, "add _") || strings.Contains(example, " _"):
			lines = append(lines, "m 12k")
			count++
		}
		if b := before[example]; b != "" {
			first := repl.Split(b)
			lines = append(lines, first...)
			count += len(first)
		}
		lines = append(lines, example)
		count++
		if a := after[example]; a != "" {
			then := repl.Split(a)
			lines = append(lines, then...)
			count += len(then)
		}
	}
	out, errs := session(t, "3", append(lines, last...))
	failed(t, out, errs, count)

	out, errs = session(t, "5", lessons, "--learn")
	failed(t, out, errs, len(lessons))
}

// runBlock executes the setup of a block, and then the commands, as a script in a new cluster.
func runBlock(t *testing.T, b manual.Block, stdout, stderr *bytes.Buffer, commands []string, flags ...string) {
	dir := t.TempDir()
	cmd := exec.Command(binary, slices.Concat([]string{"up", "-q"}, b.Up, flags)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir, "NO_COLOR=1", "EDITOR=true")
	cmd.Stdin = strings.NewReader(strings.Join(slices.Concat(b.Setup, commands), "\n") + "\n")
	cmd.Stdout, cmd.Stderr = stdout, stderr
	_ = cmd.Run() // the output shows what failed
}

// Every line that a page gives to the shell works.
func TestPagesShell(t *testing.T) {
	t.Parallel()
	for _, b := range manual.OfKind(t, "../..", "dmalloc") {
		t.Run(b.Page, func(t *testing.T) {
			t.Parallel()
			commands := len(b.Setup)
			for _, line := range b.Lines {
				if line != "" && !strings.HasPrefix(line, "#") {
					commands++
				}
			}
			var out, errs bytes.Buffer
			runBlock(t, b, &out, &errs, b.Lines, "-o", "json")
			failed(t, out.String(), b.String()+"\n"+errs.String(), commands)
		})
	}
}

// scriptLine matches the line number that ends an error in a script, but not at a terminal.
var scriptLine = regexp.MustCompile(`(?m) \(line \d+\)$`)

// earlyBlocksNote matches the note of `m` on its blocks, and then its address. A terminal shows them in the other order, but in a
// pipe the address is buffered.
var earlyBlocksNote = regexp.MustCompile(`(?m)^(.* in \d+ blocks: .*\n)(0x\w+\n)`)

// A session that a page shows has the output that is shown. TestTutorial covers the pages in terminalPages.
func TestPagesConsole(t *testing.T) {
	t.Parallel()
	for _, b := range manual.OfKind(t, "../..", "console") {
		if slices.Contains(terminalPages, b.Page) || b.Page == lessonsPage {
			continue
		}
		t.Run(b.Page, func(t *testing.T) {
			t.Parallel()
			var commands, want []string
			if len(b.Setup) > 0 {
				want = append(want, "…") // the output of the setup
			}
			for _, e := range exchanges(b) {
				commands, want = append(commands, e.command), append(want, e.output...)
			}
			var out bytes.Buffer
			runBlock(t, b, &out, &out, commands)
			// A terminal shows a size in a table with its unit, and a pipe without.
			unitless := strings.NewReplacer(" bytes", "").Replace
			got := scriptLine.ReplaceAllString(out.String(), "")
			got = earlyBlocksNote.ReplaceAllString(got, "$2$1")
			if !outputMatches(unitless(got), unitless(strings.Join(want, "\n"))) {
				t.Errorf("%s: the session prints\n%s\nbut the page shows\n%s", b, &out, strings.Join(want, "\n"))
			}
		})
	}
}

// Every request that a page makes with curl succeeds.
func TestPagesHTTP(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	for _, b := range manual.OfKind(t, "../..", "sh") {
		lines := b.ShellLines()
		if !strings.HasPrefix(lines[0], "curl") {
			continue
		}
		t.Run(b.Page, func(t *testing.T) {
			t.Parallel()
			l := start(t, b.Up...)
			l.setUp(b)
			redirect := l.redirector()
			for _, line := range lines {
				if strings.Contains(line, "curl") && redirect(line) == line {
					t.Fatalf("%s: %s does not address localhost:8000 or another node; add <!-- untested: REASON -->", b, line)
				}
				cmd := exec.CommandContext(within(t, time.Minute), "sh", "-c", `curl() { command curl -sS -m 50 --fail-with-body "$@"; }; `+redirect(line))
				cmd.Dir = l.dir // some lines read and write files
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("%s: %s\n%v\n%s", b, line, err, out)
				}
			}
		})
	}
}

// setUp runs the setup commands of a block.
func (l *live) setUp(b manual.Block) {
	l.t.Helper()
	for _, line := range b.Setup {
		if a := l.do("%s", line); !a.OK {
			l.t.Fatalf("%s: %s: %s", b, line, a.Error.Message)
		}
	}
}

// redirector returns a function that replaces the default addresses in an example with those of this cluster.
func (l *live) redirector() func(string) string {
	var pairs []string
	for i, n := range l.do("nodes").Nodes {
		for _, host := range []string{"localhost", "127.0.0.1"} {
			pairs = append(pairs, fmt.Sprintf("%s:%d", host, 7000+i), n.Address, fmt.Sprintf("%s:%d", host, 8000+i), n.HTTP)
		}
		pairs = append(pairs, fmt.Sprintf("https://n%d.example:8000", i), "http://"+n.HTTP)
	}
	return strings.NewReplacer(pairs...).Replace
}
