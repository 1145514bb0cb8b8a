package lesson

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Parse reads the page.
func Parse(page string) (Course, error) {
	sections := strings.Split(page, "\n## ")
	var course Course
	_, course.Introduction, _ = strings.Cut(sections[0], "\n")
	setup, err := parseSteps(course.Introduction)
	if err != nil {
		return Course{}, fmt.Errorf("the introduction: %w", err)
	}
	for _, step := range setup {
		course.Setup = append(course.Setup, step.Commands()...)
	}

	for i, section := range sections[1:] {
		l, err := parseLesson(i+1, section)
		if err != nil {
			return Course{}, fmt.Errorf("lesson %d: %w", i+1, err)
		}
		course.Lessons = append(course.Lessons, l)
	}
	return course, nil
}

func parseLesson(number int, section string) (Lesson, error) {
	heading, markdown, _ := strings.Cut(section, "\n")
	title, numbered := strings.CutPrefix(heading, fmt.Sprintf("%d. ", number))
	if !numbered {
		return Lesson{}, fmt.Errorf("the heading %q does not begin with the lesson's number", heading)
	}

	steps, err := parseSteps(markdown)
	switch {
	case err != nil:
		return Lesson{}, err
	case len(steps) == 0:
		return Lesson{}, errors.New("it is empty")
	case steps[len(steps)-1].Question:
		return Lesson{}, errors.New("its last question has no answer")
	}
	return Lesson{Number: number, Title: title, Markdown: markdown, Steps: steps}, nil
}

// block is a paragraph, a line with a comment, or the inside of a fenced block.
type block struct {
	text     string
	fenced   bool
	language string // the word after the fence
}

// splitBlocks divides Markdown into blocks.
func splitBlocks(markdown string) (all []block) {
	var open block
	var lines []string
	end := func(next block) {
		if open.text = strings.Join(lines, "\n"); open.text != "" {
			all = append(all, open)
		}
		open = next
		lines = nil
	}

	for line := range strings.SplitSeq(markdown, "\n") {
		language, isFence := strings.CutPrefix(line, "```")
		switch {
		case isFence:
			end(block{fenced: !open.fenced, language: language})
		case open.fenced:
			lines = append(lines, line)
		case line == "":
			end(block{})
		case strings.HasPrefix(line, "<!--"):
			end(block{})
			all = append(all, block{text: line})
		default:
			lines = append(lines, line)
		}
	}
	end(block{})
	return all
}

var (
	directive = regexp.MustCompile(`^<!-- (\w+)(?:: (.+))? -->$`)
	// prompt matches the shell's prompt, or that of a program in another terminal, whose name it captures.
	prompt = regexp.MustCompile(`^(?:dmalloc n\d+[^>]*|([A-Z])>>)> `)
)

const questionMark = "**Predict:**"

// stepsBuilder collects the steps of a section.
type stepsBuilder struct {
	steps    []Step
	open     Step
	commands []*Command // of the console block that was read last, for the directives that follow it
}

func parseSteps(markdown string) ([]Step, error) {
	var b stepsBuilder
	for _, x := range splitBlocks(markdown) {
		if err := b.addBlock(x); err != nil {
			return nil, err
		}
	}
	b.endStep()
	return b.steps, nil
}

func (b *stepsBuilder) addBlock(x block) error {
	if m := directive.FindStringSubmatch(x.text); m != nil && !x.fenced {
		return b.applyDirective(m[1], m[2])
	}

	b.commands = nil
	switch prose := plainParagraph(x.text); {
	case x.fenced && x.language == "console":
		return b.addSession(x.text)
	case x.fenced:
		b.add(Part{Code: x.text})
	case prose != "":
		b.add(Part{Prose: prose})
		if strings.HasPrefix(x.text, questionMark) {
			b.open.Question = true
			b.endStep()
		}
	}
	return nil
}

func (b *stepsBuilder) add(p Part) { b.open.Parts = append(b.open.Parts, p) }

func (b *stepsBuilder) endStep() {
	if len(b.open.Parts) > 0 {
		b.steps = append(b.steps, b.open)
	}
	b.open = Step{}
}

// addSession adds the commands and tasks of a console block.
func (b *stepsBuilder) addSession(text string) error {
	var shown *string // the output of the last command or task
	for line := range strings.SplitSeq(text, "\n") {
		m := prompt.FindStringSubmatch(line)
		if m == nil {
			if shown == nil {
				return fmt.Errorf("the session begins with %q instead of a prompt", line)
			}
			*shown += line + "\n"
			continue
		}

		typed := line[len(m[0]):]
		if terminal := m[1]; terminal != "" {
			task := &Task{Terminal: terminal, Statement: typed}
			b.add(Part{Task: task})
			shown = &task.Shown
			continue
		}
		if len(b.open.Tasks()) > 0 { // the command must wait until the student has done them
			b.endStep()
		}
		command := &Command{Line: typed}
		b.add(Part{Command: command})
		b.commands = append(b.commands, command)
		shown = &command.Shown
	}
	return nil
}

func (b *stepsBuilder) applyDirective(name, argument string) error {
	switch name {
	case "untested": // for package manual
		return nil
	case "step":
		b.endStep()
		return nil
	}

	if argument == "" || len(b.commands) == 0 {
		return fmt.Errorf("the directive %s needs an argument, and a command before it", name)
	}
	last := b.commands[len(b.commands)-1]
	switch name {
	case "expect", "await":
		last.Claims = append(last.Claims, argument)
		last.Repeat = last.Repeat || name == "await"
		if claim := last.Unmet(last.Shown); claim != "" {
			return fmt.Errorf("the output that the page shows for `%s` does not contain %q", last.Line, claim)
		}
	case "omit":
		last.Omit = append(last.Omit, strings.Split(argument, " | ")...)
	case "scratch":
		for _, c := range b.commands {
			c.Scratch = argument
		}
	default:
		return fmt.Errorf("unknown directive %s", name)
	}
	return nil
}
