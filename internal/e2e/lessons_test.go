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

	"dmalloc/docs"
	"dmalloc/internal/core/lesson"
	"dmalloc/internal/testing/manual"
)

// The lessons, by number.
const (
	splitVote    = 6
	figure8      = 7
	membership   = 8
	sharedMemory = 9
)

// student takes lessons at a terminal of 80x24. The tests mostly wait for elections, so they take little processor time.
type student struct {
	*shellTerminal
	course   lesson.Course
	programs map[string]*python // in the other terminals; nil until a lesson needs them
}

func newStudent(t *testing.T) *student {
	t.Parallel()
	course, err := lesson.Parse(docs.Lessons)
	if err != nil {
		t.Fatal(err)
	}
	term := openTerminal(t, startArguments(t, lessonsPage))
	term.requireFixedOwners()
	if err := pty.Setsize(term.tty, &pty.Winsize{Rows: 24, Cols: 80}); err != nil {
		t.Fatal(err)
	}
	term.step("set timeout 20s", false) // longer than an election, but the commands that must fail may wait for all of it
	return &student{shellTerminal: term, course: course}
}

// take plays a whole lesson through the command `lesson`.
func (s *student) take(number int) {
	s.expectStep(fmt.Sprint("lesson ", number), number, 1)
	s.continueTo(number, 2, len(s.course.Lessons[number-1].Steps))
	if got, want := s.step("lesson next", false), fmt.Sprint("End of lesson ", number); !strings.HasPrefix(got, want) {
		s.t.Fatalf("after the last step, `lesson next` prints %q, want %q", got, want)
	}
}

// continueTo takes the steps from first to last, in none of which the shell may have to restore the cluster.
func (s *student) continueTo(number, first, last int) {
	for step := first; step <= last; step++ {
		if restored := s.expectStep("lesson next", number, step); restored {
			s.t.Errorf("lesson %d restored the cluster before step %d, although the student had not changed it", number, step)
		}
	}
}

// expectStep types a line, which must show the given step on one screen, with the text and the output that the page has. It
// then does the step's tasks. It reports whether the shell said that it restored the cluster first.
func (s *student) expectStep(line string, number, position int) (restored bool) {
	s.t.Helper()
	l := s.course.Lessons[number-1]
	step := l.Steps[position-1]
	output := s.step(line, false)
	s.t.Logf("%s\n%s", line, output)
	before, screen, found := strings.Cut(output, fmt.Sprintf("Lesson %d, step %d of %d.", number, position, len(l.Steps)))
	if !found || strings.Contains(screen, "did not go as") {
		s.t.Fatalf("`%s` prints\n%s\nwant step %d of lesson %d", line, output, position, number)
	}
	s.checkFits(screen)
	if step.Question && position > 1 && strings.Contains(screen, l.Title) {
		s.t.Errorf("step %d of lesson %d shows the title, which may answer its question:\n%s", position, number, screen)
	}

	want := "…\n"
	for _, p := range step.Parts {
		if p.Command != nil {
			want += "> " + p.Command.Line + "\n" + p.Command.Shown + "…\n"
		}
		if !strings.Contains(strings.Join(strings.Fields(screen), " "), p.Prose) {
			s.t.Errorf("step %d of lesson %d lacks the text %q:\n%s", position, number, p.Prose, screen)
		}
	}
	// An election with two candidates has too many events for the step's screen. TestLessonsByHand checks them with more rows.
	if strings.Contains(screen, "main steps in the middle do not fit") {
		screen, _ = cutTrace(screen)
		want, _ = cutTrace(want)
	}
	if !matchesLesson(screen, want) {
		s.t.Errorf("step %d of lesson %d prints\n%s\nbut the page shows\n%s", position, number, screen, want)
	}

	for _, task := range step.Tasks() {
		s.do(task)
	}
	return strings.Contains(before, "left the lesson's path")
}

// do types a statement into one of the lesson's programs.
func (s *student) do(task lesson.Task) {
	if s.programs == nil {
		s.programs = startLessonPrograms(s.t, s.shellTerminal)
	}
	if got := s.programs[task.Terminal].run(task.Statement); got != task.Shown {
		s.t.Fatalf("`%s` in terminal %s prints %q, but the page shows %q", task.Statement, task.Terminal, got, task.Shown)
	}
}

func (s *student) checkFits(output string) {
	s.t.Helper()
	rows := strings.Split(output, "\n")
	tooWide := func(row string) bool { return len([]rune(row)) > 80 }
	if len(rows) > 22 || slices.ContainsFunc(rows, tooWide) {
		s.t.Errorf("these %d rows do not fit between two prompts at 80x24:\n%s", len(rows), output)
	}
}

// matchesLesson compares real output with the page's, apart from the terms and indexes.
func matchesLesson(got, shown string) bool {
	hide := func(text string) string { return logPosition.ReplaceAllString(maskLogs(text), "$1 N") }
	return outputMatches(hide(got), hide(shown)) && !stepFailure.MatchString(got)
}

func TestLessons(t *testing.T) {
	s := newStudent(t)
	s.checkFits(s.step("h lesson", false))
	for number := 1; number < splitVote; number++ {
		s.take(number)
	}
	s.take(membership) // with the log that lesson 5 has compacted
	if files, _ := filepath.Glob(s.cmd.Dir + "/*.bin"); len(files) > 0 {
		t.Errorf("the lessons have left %v in the student's directory, want no file", files)
	}
	if got := s.step("t", false); strings.Count(got, "0x5") != 1 {
		t.Errorf("the heap has\n%s\nwant only the block of the last lesson", got)
	}
}

// A lesson whose timers run is also restored, and can go back.
func TestTimedLessonForgivesMistakes(t *testing.T) {
	const minority = 3
	s := newStudent(t)
	s.expectStep("lesson 3", minority, 1)
	s.continueTo(minority, 2, 2)

	s.step("heal", false) // too early: the lesson has yet to show the two logs
	if restored := s.expectStep("lesson next", minority, 3); !restored {
		t.Error("the shell did not say that it restores the partition")
	}
	s.expectStep("lesson back", minority, 2)
	s.continueTo(minority, 3, 5)
}

// The order is backward, so figure 8 begins with a sixth node.
func TestLessonsWithSteps(t *testing.T) {
	s := newStudent(t)
	for number := membership; number >= splitVote; number-- {
		s.take(number)
	}
}

// LESSONS3: the shell cannot do the student's tasks, so it says what is missing.
func TestLessonWithPrograms(t *testing.T) {
	s := newStudent(t)
	s.take(sharedMemory)

	steps := s.course.Lessons[sharedMemory-1].Steps
	for _, line := range []string{"lesson back", "lesson next"} { // the second ignores the advice of the first
		got := strings.Join(strings.Fields(s.step(line, false)), " ")
		if !strings.Contains(got, "`page[100] = 1` in terminal B, and then run `lesson next`") || strings.Contains(got, "It does.") {
			t.Fatalf("`%s` prints %q, want the missing task, and no conclusion", line, got)
		}
	}
	s.do(steps[len(steps)-3].Tasks()[0])
	s.continueTo(sharedMemory, len(steps)-1, len(steps))
}

// LESSONS2: a student finishes figure 8 from a broken cluster, and in spite of mistakes.
func TestLessonForgivesMistakes(t *testing.T) {
	s := newStudent(t)
	s.step("m 8 as mine; w mine 4 keep", false)
	s.step("demo", false)
	s.step("lead all 3; kill 0 1 --yes; pause 2 --yes; slow 3 4 50ms", false)
	s.expectStep("lesson 7", figure8, 1)
	s.continueTo(figure8, 2, 3)

	s.step("raft; faults; raft step from 2 to 3; nonsense", false) // none of these changes anything
	s.continueTo(figure8, 4, 4)

	s.step("raft step all; raft step all", false) // node 4 gets its entry onto the others
	if restored := s.expectStep("lesson next", figure8, 5); !restored {
		t.Error("after the first mistake, the shell did not say that it restores the cluster")
	}
	s.continueTo(figure8, 6, 10)

	s.step("raft release; kill 2 --yes; m 16", false) // commits the write, and moves `_`
	s.expectStep("lesson back", figure8, 9)
	s.continueTo(figure8, 10, 10)

	steps := s.course.Lessons[figure8-1].Steps
	s.step("set yes on; "+steps[10].Commands()[0].Line, false) // the student runs ahead, with the page's own command
	s.expectStep("lesson next", figure8, 11)
	s.continueTo(figure8, 12, len(steps))

	if got := s.step("r mine 4", false); got != "keep" {
		t.Errorf("the student's own block has %q, want keep", got)
	}
	if got := s.step("t", false); strings.Count(got, "0x5") != 3 {
		t.Errorf("the heap has\n%s\nwant the student's two blocks, and one of the lesson", got)
	}
}

// A replay decides the student's pending commands, and must report them. The lesson's own write would give away the answer.
func TestLessonReportsTheStudentsPendingCommands(t *testing.T) {
	s := newStudent(t)
	s.expectStep("lesson 7", figure8, 1)
	s.continueTo(figure8, 2, 4)
	s.step("m 16 as bar", false)

	got := s.step("lesson next", false)
	if !strings.Contains(got, "`m 16 as bar`: ") || strings.Contains(got, "`w _ 3 old`") {
		t.Errorf("`lesson next` prints\n%s\nwant the outcome of the student's `m`, and not that of the lesson's `w`", got)
	}
	if !strings.Contains(got, "note: the replay has released the hold, which ") {
		t.Errorf("`lesson next` prints\n%s\nwant a note on what has decided the student's `m`", got)
	}
}

// While a lesson's company has no leader, the student can still use `_`, and errors lead back to the lesson.
func TestLessonGuidesTheStudentWithoutALeader(t *testing.T) {
	s := newStudent(t)
	s.expectStep("lesson 7", figure8, 1)
	s.continueTo(figure8, 2, 2)

	const wayBack = "to stay in lesson 7, run `lesson next`"
	for _, c := range []struct{ line, want string }{
		{"t", "allocated (old)"},
		{"r _ 3", "company 1 is held"}, // and not that `_` is unset
	} {
		got := strings.Join(strings.Fields(s.step(c.line, false)), " ")
		if !strings.Contains(got, c.want) || !strings.Contains(got, wayBack) {
			t.Errorf("`%s` prints\n%s\nwant %q and %q", c.line, got, c.want, wayBack)
		}
	}
}

// LESSONS1: neither the address nor the size of a block makes it the lesson's.
func TestLessonKeepsTheStudentsBlocks(t *testing.T) {
	s := newStudent(t)
	s.expectStep("lesson 6", splitVote, 1)
	freed := s.step("raft release; f _", false)
	reused := s.step("m 100", false)
	if !strings.Contains(freed, reused) {
		t.Fatalf("the student's block is at %s, want the address of the lesson's:\n%s", reused, freed)
	}
	s.step("w _ 4 mine", false)
	s.expectStep("lesson back", splitVote, 1)

	s.step("raft release; name _ adopted; w _ 4 mine", false)
	s.step("map counter 4k; w _ 4 mine", false) // the last lesson opens a region of that name
	s.expectStep("lesson 9", sharedMemory, 1)
	s.step("unmap counter", false) // so that it could be freed
	s.expectStep("lesson 6", splitVote, 1)

	s.step("raft release", false)
	for _, block := range []string{reused, "adopted", "counter"} {
		if got := s.step("r "+block+" 4", false); got != "mine" {
			t.Errorf("the student's block %s has %q, want mine", block, got)
		}
	}
}

// The page also works for a reader who types its commands, in one cluster. TestLessonWithPrograms covers the last lesson.
func TestLessonsByHand(t *testing.T) {
	s := newStudent(t)
	s.step("set pager off", false)
	for _, l := range s.course.Lessons[:membership] {
		commands := slices.Clone(s.course.Setup)
		for _, step := range l.Steps {
			commands = append(commands, step.Commands()...)
		}
		for _, c := range commands {
			got := s.step(c.Line, false)
			// A reader is slower than the followers and their snapshots, and repeats a command where the page says so.
			for try := 0; try < 100 && c.Repeat && !matchesLesson(got, c.Shown); try++ {
				time.Sleep(200 * time.Millisecond)
				got = s.step(c.Line, false)
			}
			if !matchesLesson(got, c.Shown) || strings.Contains(got, "error: ") != c.Fails() {
				t.Fatalf("lesson %d: `%s` prints\n%s\nbut the page shows\n%s", l.Number, c.Line, got, c.Shown)
			}
			if l.Number >= splitVote { // a trace may be longer
				s.checkFits(got)
			}
		}
	}
}

var (
	logPosition = regexp.MustCompile(`\b(terms?|entry|entries) \d+(-\d+)?`)
	stepFailure = regexp.MustCompile(`needs the pager|has not got it|withholds`)

	logHeader = regexp.MustCompile(`(?m)^node +(state +)?role +term .*$`)
	logRow    = regexp.MustCompile(`(?m)^(n\d+) +(dead +|cut off +)?(was )?[a-z-]+ +\d+ .*$`)
	logEntry  = regexp.MustCompile(`(?m)^ +\d+ +term \d+(, only on .*)?.*$`)
	pageTable = regexp.MustCompile(`(?m)^(page +memory|home +state) .*\n`)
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
