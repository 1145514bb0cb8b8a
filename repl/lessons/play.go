package lessons

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"dmalloc/internal/core/lesson"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

const (
	repeatLimit = 20 * time.Second // how long a command is repeated until its claims hold
	repeatPause = 200 * time.Millisecond
)

// play shows the next step, and runs its commands. The cluster must be in the state that the step expects.
func (p *player) play() (repl.Result, error) {
	step := p.lesson.Steps[p.shown]
	if !p.lesson.HasTasks() {
		p.scene = "" // until the step is complete
	}
	var files scratchFiles
	defer files.remove()

	out := p.newScreen()
	out.print(format.Bold, p.heading())
	for i, part := range step.Parts {
		out.print("", gapBefore(step, i))
		if part.Command == nil {
			out.print("", p.partText(part))
			continue
		}

		out.print(format.Bold, p.partText(part))
		p.c.Progress.Set("running `%s`", part.Command.Line)
		output, err := p.runCommand(*part.Command, &files, p.rowsBeside(step, i))
		out.print("", part.Command.Shorten(output))
		if err != nil {
			return repl.Result{}, p.explainDerailment(err)
		}
	}

	p.shown++
	p.scene = p.currentScene()
	out.print(format.Gray, p.fold(p.wayOn()))
	return repl.Result{Printed: out.live, Fields: p.fields(out.text.String())}, nil
}

// heading has the lesson's title only in the first step, because a title such as "A split vote" answers a later question.
func (p *player) heading() string {
	text := fmt.Sprintf("Lesson %d, step %d of %d.", p.lesson.Number, p.current, len(p.lesson.Steps))
	if p.current == 1 {
		text += " " + p.lesson.Title
	}
	return p.fold(text)
}

func (p *player) fold(text string) string { return tty.Fold(text, p.s.Console.Width()) + "\n" }

// partText returns the lines of a part. For a command, that is only the line to type.
func (p *player) partText(part lesson.Part) string {
	switch {
	case part.Command != nil:
		return p.fold("> " + part.Command.Line)
	case part.Task != nil:
		return p.fold("Now " + instruction(*part.Task) + ".")
	case part.Code != "":
		return part.Code + "\n"
	}
	return p.fold(part.Prose)
}

// instruction tells the student what to type.
func instruction(t lesson.Task) string {
	text := fmt.Sprintf("type `%s` in terminal %s", t.Statement, t.Terminal)
	if t.Shown != "" {
		text += ", which prints " + strings.TrimSpace(t.Shown)
	}
	return text
}

// gapBefore returns the empty line before part i, unless it is the first, or continues a series of commands.
func gapBefore(step lesson.Step, i int) string {
	if i == 0 || (step.Parts[i].Command != nil && step.Parts[i-1].Command != nil) {
		return ""
	}
	return "\n"
}

// rowsBeside estimates the rows of a step without the output of part i, so that a trace can fill the rest of the screen.
func (p *player) rowsBeside(step lesson.Step, i int) int {
	const footerRows = 2 // the advice, and the note that the shell has switched to another node
	text := p.heading()
	for j, part := range step.Parts {
		text += gapBefore(step, j) + p.partText(part)
		if part.Command != nil && j != i {
			text += part.Command.Shown
		}
	}
	return strings.Count(text, "\n") + footerRows
}

// runCommand runs a line of a lesson, and returns its output. It fails unless the outcome is the one that the lesson describes
// (LESSONS3). otherRows is how much of the screen the output must leave free.
func (p *player) runCommand(command lesson.Command, files *scratchFiles, otherRows int) (output string, _ error) {
	line := command.Line
	if command.Scratch != "" {
		path, err := files.path(command.Scratch)
		if err != nil {
			return "", err
		}
		line = strings.ReplaceAll(line, command.Scratch, repl.QuoteWord(path))
		defer func() { output = strings.ReplaceAll(output, path, command.Scratch) }()
	}

	if p.block != nil {
		p.s.SetLast(*p.block) // the student's commands may have moved `_`
	}

	repeating, cancel := context.WithTimeout(p.c.Ctx, repeatLimit)
	defer cancel()
	for {
		output, ok := p.s.RunNested(p.c.Ctx, line, otherRows)
		if p.c.Ctx.Err() != nil {
			return "", p.c.Ctx.Err()
		}

		// A command that is repeated may also fail for a while. For example, no message is pending until a node has done its work.
		err := checkOutcome(command, output, ok)
		if err == nil || !command.Repeat || !wait.Sleep(repeating, repeatPause) {
			return output, err
		}
	}
}

// checkOutcome returns an error unless a command has ended as the lesson describes.
func checkOutcome(command lesson.Command, output string, succeeded bool) error {
	if !succeeded && !command.Fails() {
		return fmt.Errorf("`%s` has failed", command.Line)
	}
	if claim := command.Unmet(output); claim != "" {
		return fmt.Errorf("`%s` did not print %q", command.Line, claim)
	}
	return nil
}

// explainDerailment says what to do after a step that did not go as the lesson describes.
func (p *player) explainDerailment(err error) error {
	if p.c.Ctx.Err() != nil {
		return err
	}

	advice := "`lesson next` restores the cluster, and tries this step again"
	if p.lesson.HasTasks() {
		advice = fmt.Sprintf("start again with `lesson %d`", p.lesson.Number)
	}
	if tasks := p.tasksToRedo(); tasks != "" {
		advice = tasks + "; or " + advice
	}
	return message.Errorf(message.Conflict, "the step did not go as the lesson describes: %v; %s", err, advice)
}

// tasksToRedo tells the student how to stage the next step in the other terminals. It returns "" if no task precedes the step.
func (p *player) tasksToRedo() string {
	var all []string
	for _, step := range p.lesson.Steps[:p.shown] {
		for _, t := range step.Tasks() {
			all = append(all, fmt.Sprintf("`%s` in terminal %s", t.Statement, t.Terminal))
		}
	}
	if len(all) == 0 {
		return ""
	}
	return "type " + strings.Join(all, ", then ") + ", and then run `lesson next`"
}

// screen collects the text of a step. With table output it also prints each piece at once, so that the student can read while a
// slow command runs.
type screen struct {
	console *repl.Console
	live    bool
	text    strings.Builder
}

func (p *player) newScreen() *screen {
	out := &screen{console: p.s.Console, live: p.s.Output == "table"}
	if out.live {
		out.console.StopPaging()
	}
	return out
}

// print adds whole lines, which must be safe for a terminal.
func (out *screen) print(color, lines string) {
	out.text.WriteString(lines)
	if !out.live {
		return
	}
	if color != "" && out.console.Colors() {
		lines = color + strings.TrimSuffix(lines, "\n") + format.Reset + "\n"
	}
	_, _ = io.WriteString(out.console, lines) // the console keeps the error
	out.console.Flush()
}

func (p *player) note(text string) { p.s.Console.Say(format.Gray, text) }

// scratchFiles is a temporary directory for the files of one step. It is created when it is first needed.
type scratchFiles struct{ dir string }

func (f *scratchFiles) path(name string) (_ string, err error) {
	if f.dir == "" {
		f.dir, err = os.MkdirTemp("", "dmalloc-lesson")
	}
	return filepath.Join(f.dir, name), err
}

func (f *scratchFiles) remove() {
	if f.dir != "" {
		_ = os.RemoveAll(f.dir) // at worst, a temporary file stays
	}
}
