//go:build long

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"

	"dmalloc/internal/testing/manual"
)

// lessonSessions returns the console blocks of the two clusters that the lessons start.
func lessonSessions(t *testing.T) (timed, stepped []manual.Block) {
	all := manual.ByPage(manual.OfKind(t, "../..", "console"))[lessonsPage]
	first := slices.IndexFunc(all, func(b manual.Block) bool { return strings.Contains(b.Text(), "raft hold") })
	return all[:first], all[first:]
}

// The lessons work line by line at a terminal, in one cluster, and each step prints what the page shows. The test mostly waits for
// elections, so it takes little processor time.
func TestLessons(t *testing.T) {
	t.Parallel()
	term := openTerminal(t, startArguments(t, lessonsPage))
	term.requireFixedOwners()
	var programs map[string]*python
	timed, _ := lessonSessions(t)
	for _, b := range timed {
		for _, e := range exchanges(b) {
			want := strings.Join(e.output, "\n")
			run := func() string { return term.step(e.command, strings.Contains(want, "error: ")) }
			if strings.HasSuffix(e.prompt, ">>> ") {
				if programs == nil {
					programs = startLessonPrograms(t, term)
				}
				run = func() string { return programs[e.prompt[:1]].run(e.command) }
			}
			got := run()
			// A reader is slower than the followers and their snapshots, so a command that only looks may be repeated.
			for try := 0; try < 100 && onlyLooks.MatchString(e.command) && !outputMatches(maskLogs(got), maskLogs(want)); try++ {
				time.Sleep(200 * time.Millisecond)
				got = run()
			}
			if !outputMatches(maskLogs(got), maskLogs(want)) {
				t.Fatalf("%s: `%s` prints\n%s\nbut the page shows\n%s", b, e.command, got, want)
			}
		}
	}
}

// The lessons that step through Raft need no second attempt at any command, and each line's output fits a terminal of 80x24.
func TestLessonsWithSteps(t *testing.T) {
	t.Parallel()
	term := openTerminal(t, startArguments(t, lessonsPage))
	if err := pty.Setsize(term.tty, &pty.Winsize{Rows: 24, Cols: 80}); err != nil {
		t.Fatal(err)
	}
	_, stepped := lessonSessions(t)
	for _, b := range stepped {
		for _, e := range exchanges(b) {
			got, want := term.step(e.command, false), strings.Join(e.output, "\n")
			hide := func(text string) string { return logPosition.ReplaceAllString(maskLogs(text), "$1 N") }
			if !outputMatches(hide(got), hide(want)) || stepFailure.MatchString(got) {
				t.Fatalf("%s: `%s` prints\n%s\nbut the page shows\n%s", b, e.command, got, want)
			}
			if rows := strings.Split(got, "\n"); len(rows) > 22 || slices.ContainsFunc(rows, func(row string) bool { return len([]rune(row)) > 80 }) {
				t.Errorf("%s: the output of `%s` does not fit between two prompts:\n%s", b, e.command, got)
			}
		}
	}
}

var (
	logPosition = regexp.MustCompile(`\b(term|entry|entries) \d+(-\d+)?`)
	stepFailure = regexp.MustCompile(`error: |needs the pager|has not got it|withholds`)

	onlyLooks = regexp.MustCompile(`^(raft|page \w+|r _ 5; trace r _ 5)$`)

	logHeader = regexp.MustCompile(`(?m)^node +role +term .*$`)
	logRow    = regexp.MustCompile(`(?m)^(n\d+) +[a-z-]+ +\d+ .*$`)
	logEntry  = regexp.MustCompile(`(?m)^ +\d+ +term \d+(, only on .*)?.*$`)
	pageTable = regexp.MustCompile(`(?m)^page +memory .*\n`)
)

// maskLogs reduces the output of `raft` to what does not depend on the run: which replicas are dead or cut off, which of those have
// uncommitted entries, which logs are compacted, and what only a minority has. It also drops the header of `page`.
func maskLogs(text string) string {
	text = pageTable.ReplaceAllString(logHeader.ReplaceAllString(text, "node"), "")
	text = logRow.ReplaceAllStringFunc(text, func(row string) string {
		words := strings.Fields(row)
		switch {
		case slices.Contains(words, "dead"):
			return words[0] + " dead"
		case strings.Contains(row, "cut off"):
			return fmt.Sprintf("%s cut off, uncommitted %t", words[0], strings.Contains(row, "?"))
		}
		return fmt.Sprintf("%s compacted %t", words[0], slices.Contains(words, "s"))
	})
	lines := slices.DeleteFunc(strings.Split(logEntry.ReplaceAllString(text, "$1"), "\n"), func(line string) bool { return line == "" })
	return strings.Join(lines, "\n")
}

// python is an interactive Python interpreter.
type python struct {
	in  io.Writer
	out *bufio.Scanner
}

// startLessonPrograms starts the programs A and B as the page says. It skips the rest of the test if this machine cannot run them.
func startLessonPrograms(t *testing.T, term *shellTerminal) map[string]*python {
	needsPaging(t)
	needsProgram(t, "python3")
	address := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(term.step("nodes", false))
	programs := map[string]*python{}
	for _, b := range manual.ByPage(manual.Blocks(t, "../.."))[lessonsPage] {
		if b.Kind == "python" {
			writeExample(t, filepath.Join(term.cmd.Dir, "counter.py"), b.Text())
		}
		for i, line := range b.Lines {
			arguments, ok := strings.CutPrefix(line, "dmalloc run ")
			if !ok {
				continue
			}
			cmd := exec.CommandContext(within(t, 5*time.Minute), binary, strings.Fields("run --connect "+address+" "+arguments)...)
			cmd.Dir, cmd.Env = term.cmd.Dir, append(slices.Clone(term.cmd.Env), "PATH="+systemPath+":/bin", libraryCache())
			in, _ := cmd.StdinPipe()
			out, _ := cmd.StdoutPipe()
			cmd.Stderr = t.Output()
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = in.Close(); _ = cmd.Wait() })
			programs[string(rune('A'+i))] = &python{in, bufio.NewScanner(out)}
		}
	}
	return programs
}

// run executes a statement and returns its output.
func (p *python) run(statement string) (output string) {
	fmt.Fprintf(p.in, "%s\nprint('done', flush=True)\n", statement)
	for p.out.Scan() {
		if p.out.Text() == "done" {
			return output
		}
		output += p.out.Text() + "\n"
	}
	return output + "(the program has exited)"
}
