package e2e

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"

	"dmalloc/internal/testing/manual"
)

// terminalPages are the pages whose console blocks form one session that a newcomer types.
var terminalPages = []string{"README.md", "docs/tutorial.md"}

// lessonsPage is played by the tests in lessons_test.go.
const lessonsPage = "docs/lessons.md"

func TestTutorialOfReadme(t *testing.T) {
	playAtTerminal(t, "README.md")
}

// playAtTerminal checks that a page's session works line by line at a terminal of 24 rows: no command asks a question or opens the
// pager, either of which would swallow the next line, and each prints what the page shows.
func playAtTerminal(t *testing.T, page string) {
	t.Parallel()
	blocks := manual.ByPage(manual.OfKind(t, "../..", "console"))[page]
	if len(blocks) == 0 {
		t.Fatal("the page has no session")
	}
	term := openTerminal(t, startArguments(t, page))
	if page != "README.md" { // it starts a cluster with the default settings
		term.requireFixedOwners()
	}
	for _, b := range blocks {
		for _, e := range exchanges(b) {
			want := strings.Join(e.output, "\n")
			got := term.step(e.command, strings.Contains(want, "error: "))
			if !outputMatches(got, want) {
				t.Errorf("%s: `%s` prints\n%s\nbut the page shows\n%s", b, e.command, got, want)
			}
		}
	}
}

// startArguments returns the arguments of `dmalloc up` for the cluster that a page starts with `./run.sh N`.
func startArguments(t *testing.T, page string) []string {
	for _, b := range manual.ByPage(manual.OfKind(t, "../..", "sh"))[page] {
		for _, line := range b.ShellLines() {
			line, _, _ = strings.Cut(line, "#")
			if arguments, ok := strings.CutPrefix(line, "./run.sh "); ok {
				return strings.Fields("-n " + arguments)
			}
		}
	}
	t.Fatal("the page starts no cluster")
	return nil
}

// shellTerminal is the shell of a cluster on a pseudo-terminal.
type shellTerminal struct {
	t      *testing.T
	cmd    *exec.Cmd
	tty    *os.File
	output chan string
	banner string
	paste  bool // whether the last line was pasted; lines are typed and pasted in turn
}

// patientTimeout replaces the shell's default timeout, so that a busy machine cannot make a command fail.
const patientTimeout = "1m"

func openTerminal(t *testing.T, arguments []string) *shellTerminal {
	dir := t.TempDir()
	// The tests must neither need xdot nor open a window. This one succeeds if it is given a graph.
	if err := os.WriteFile(dir+"/xdot", []byte("#!/bin/sh\ngrep -q graph \"$1\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(binary, append([]string{"up", "--http", "127.0.0.1:0", "--timeout", patientTimeout}, arguments...)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "HOME="+dir, "TMPDIR="+dir, "XDG_CONFIG_HOME="+dir, "DMALLOC_HISTORY="+dir+"/history",
		"PATH="+dir+":"+os.Getenv("PATH"), "TERM=xterm", "NO_COLOR=1", "PAGER=echo this output needs the pager")
	return runInTerminal(t, cmd)
}

// runInTerminal starts a command that opens a shell, and waits for the prompt.
func runInTerminal(t *testing.T, cmd *exec.Cmd) *shellTerminal {
	tty, err := pty.StartWithSize(cmd, &pty.Winsize{Rows: 24, Cols: 500}) // wide, so that a masked note is one line
	if err != nil {
		t.Fatal(err)
	}
	term := &shellTerminal{t: t, cmd: cmd, tty: tty, output: make(chan string)}
	go func() {
		defer close(term.output)
		buffer := make([]byte, 4096)
		for {
			n, err := tty.Read(buffer)
			if err != nil {
				return
			}
			term.output <- string(buffer[:n])
		}
	}()
	t.Cleanup(func() {
		_, _ = tty.WriteString("exit\r")
		stuck := time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() })
		defer stuck.Stop()
		for range term.output {
		}
		_ = cmd.Wait()
		_ = tty.Close()
	})
	term.readUntil(func(lines []string) bool {
		term.banner = strings.Join(lines, "\n")
		return isPrompt(lines[len(lines)-1])
	})
	return term
}

// requireFixedOwners checks that a reader may pause between steps. Replacing dead nodes is all that a cluster does by itself.
func (term *shellTerminal) requireFixedOwners() {
	if status := term.step("status", false); !strings.Contains(status, "dead nodes are never replaced") {
		term.t.Errorf("the page's results depend on the reader's pace:\n%s", status)
	}
}

// step runs a command of the page and returns its output.
func (term *shellTerminal) step(command string, fails bool) string {
	if fails { // it may wait for its whole timeout
		term.enter("set timeout 5s")
		defer term.enter("set timeout " + patientTimeout)
	}
	// On a busy machine, a node can be too slow to count as alive, and `kill` then warns of a lost majority. Only a question
	// that persists is the page's fault.
	for try := 1; ; try++ {
		output, asked := term.enter(command)
		if !asked {
			return output
		}
		term.enter("no")
		if try == 20 {
			term.t.Fatalf("`%s` asks a question, which the next line would cancel:\n%s", command, output)
		}
		time.Sleep(time.Second)
	}
}

// enter sends a line, and returns the output up to the next prompt or question.
func (term *shellTerminal) enter(line string) (output string, asked bool) {
	keys := line
	if term.paste = !term.paste; term.paste {
		keys = "\x1b[200~" + line + "\x1b[201~"
	}
	if _, err := term.tty.WriteString(keys + "\r"); err != nil {
		term.t.Fatal(err)
	}
	term.readUntil(func(lines []string) bool {
		done, last := lines[:len(lines)-1], lines[len(lines)-1]
		echo := slices.IndexFunc(done, func(s string) bool { return strings.HasSuffix(s, " "+line) })
		output, asked = strings.Join(done[echo+1:], "\n"), strings.HasPrefix(last, "Type yes")
		return echo >= 0 && (asked || isPrompt(last))
	})
	return output, asked
}

func isPrompt(line string) bool { return line != "" && manual.Prompt.FindString(line) == line }

var (
	lineEnd = regexp.MustCompile(`\r+\n`)
	// overdrawn matches what does not remain on the screen: text before a carriage return, and control sequences.
	overdrawn = regexp.MustCompile(`.*\r|\x1b\[[0-9;?]*[A-Za-z]`)
)

// readUntil reads from the terminal until done accepts the new lines on the screen. The last of them holds the cursor.
func (term *shellTerminal) readUntil(done func(lines []string) bool) {
	deadline := time.After(2 * time.Minute)
	for raw := ""; ; {
		select {
		case more, ok := <-term.output:
			if !ok {
				term.t.Fatalf("the shell exited after %q", raw)
			}
			raw += more
		case <-deadline:
			term.t.Fatalf("no prompt after %q", raw)
		}
		if done(strings.Split(overdrawn.ReplaceAllString(lineEnd.ReplaceAllString(raw, "\n"), ""), "\n")) {
			return
		}
	}
}
