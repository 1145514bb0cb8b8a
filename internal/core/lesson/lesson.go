package lesson

import (
	"regexp"
	"slices"
	"strings"

	tty "dmalloc/internal/core/terminal"
)

// Nodes is the size of the cluster that the lessons need. They name the nodes 0 to 4.
const Nodes = 5

// Course is the whole page.
type Course struct {
	Introduction string    // the Markdown between the page's title and the first lesson
	Setup        []Command // prepare a healthy cluster for any lesson
	Lessons      []Lesson
}

// Lesson is one numbered section.
type Lesson struct {
	Number   int
	Title    string
	Markdown string // the section without its heading
	Steps    []Step // at least one
}

// Step is one screen of a lesson.
type Step struct {
	Parts    []Part // at least one
	Question bool   // its last part asks the student to predict what the next step shows
}

// Part is a piece of a step. Exactly one field is set.
type Part struct {
	Prose   string // a paragraph on one line, without markup
	Code    string // lines to show as they are
	Command *Command
	Task    *Task
}

// Command is a line that the shell runs.
type Command struct {
	Line    string
	Shown   string   // the typical output, as the page shows it
	Claims  []string // what the real output must contain
	Omit    []string // the lines of the real output that contain one of these are not shown
	Repeat  bool     // the line is run again until the claims hold
	Scratch string   // the name of a file that the line uses; "" if there is none
}

// Task is a statement that the student types in another terminal.
type Task struct {
	Terminal  string // A or B
	Statement string
	Shown     string // its output
}

// HasTasks reports whether the student has to act in other terminals. The shell cannot replay such a lesson.
func (l *Lesson) HasTasks() bool {
	return slices.ContainsFunc(l.Steps, func(s Step) bool { return len(s.Tasks()) > 0 })
}

// Commands returns the commands of a step.
func (s Step) Commands() (all []Command) {
	for _, p := range s.Parts {
		if p.Command != nil {
			all = append(all, *p.Command)
		}
	}
	return all
}

// Tasks returns the tasks of a step.
func (s Step) Tasks() (all []Task) {
	for _, p := range s.Parts {
		if p.Task != nil {
			all = append(all, *p.Task)
		}
	}
	return all
}

// Fails reports whether the lesson means the command to fail.
func (c Command) Fails() bool { return strings.Contains(c.Shown, "error: ") }

// Unmet returns the first claim that the output does not support, or "" if all hold.
func (c Command) Unmet(output string) string {
	for _, claim := range c.Claims {
		if !contains(output, claim) {
			return claim
		}
	}
	return ""
}

// continuation begins the second line of a long event in a trace. It is wider than the padding of any first column.
const continuation = "            "

// Shorten returns the output without the lines that the lesson omits.
func (c Command) Shorten(output string) string {
	var kept strings.Builder
	omitted := false
	for line := range strings.Lines(output) {
		if !strings.HasPrefix(line, continuation) {
			omitted = slices.ContainsFunc(c.Omit, func(pattern string) bool { return contains(line, pattern) })
		}
		secondGap := line == "\n" && strings.HasSuffix(kept.String(), "\n\n") // a whole paragraph was omitted
		if !omitted && !secondGap {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// contains reports whether text has the pattern, in which … stands for any text. Line breaks and padding do not count.
func contains(text, pattern string) bool {
	rest := oneLine(text)
	for piece := range strings.SplitSeq(pattern, "…") {
		_, after, found := strings.Cut(rest, oneLine(piece))
		if !found {
			return false
		}
		rest = after
	}
	return true
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// markup matches the links, emphasis and comments of Markdown. Its two capture groups are the text to keep: that of a link, and the
// emphasized text.
var markup = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)|\*+([^*]+)\*+|<!--.*?-->`)

// plainParagraph returns a paragraph of Markdown on one line, without markup.
func plainParagraph(markdown string) string {
	return oneLine(markup.ReplaceAllString(markdown, "$1$2"))
}

// PlainText converts Markdown for a terminal. It folds the paragraphs, and leaves code blocks as they are.
func PlainText(markdown string, width int) string {
	var texts []string
	for _, b := range splitBlocks(markdown) {
		if b.fenced {
			texts = append(texts, b.text)
		} else if text := plainParagraph(b.text); text != "" {
			texts = append(texts, tty.Fold(text, width))
		}
	}
	return strings.Join(texts, "\n\n") + "\n"
}
