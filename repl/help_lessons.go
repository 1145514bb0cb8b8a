package repl

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"dmalloc/docs"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
)

const lessonsTopic = "lessons"

// helpLessons is `h lessons`, which lists the lessons of the manual, and `h lessons NUMBER`, which shows one.
func helpLessons(words []Word, width int) (_ Result, ok bool, _ error) {
	if name := strings.ToLower(words[0].Text); name != lessonsTopic && name != "lesson" {
		return Result{}, false, nil
	}
	type lesson struct {
		Number int    `json:"number"`
		Title  string `json:"title"`
		Text   string `json:"text,omitempty"`
	}

	// Each lesson is a Markdown section whose heading begins with its number. The page's title and introduction precede them.
	sections := strings.Split(docs.Lessons, "\n## ")
	_, introduction, _ := strings.Cut(sections[0], "\n")
	r := Result{Columns: []string{"number", "title"}}
	var all []lesson
	for i, section := range sections[1:] {
		number := i + 1
		heading, text, _ := strings.Cut(section, "\n")
		_, title, _ := strings.Cut(heading, " ")
		if len(words) == 2 && words[1].Text == strconv.Itoa(number) {
			text = plainText(text, width)
			return Result{Text: heading + "\n\n" + text, Fields: []Field{{"lesson", lesson{number, title, text}}}}, true, nil
		}

		all = append(all, lesson{Number: number, Title: title})
		r.Rows = append(r.Rows, []string{strconv.Itoa(number), title})
		r.Text += fmt.Sprintf("  h lessons %d  %s\n", number, title)
	}

	if len(words) > 1 {
		typed := words[len(words)-1].Text
		return Result{}, true, message.Errorf(message.InvalidArgument,
			"there is no lesson %s: expected one number from 1 to %d; `h lessons` lists them", message.Quote(typed), len(all))
	}
	r.Text += "\n" + plainText(introduction, width)
	r.Fields = []Field{{lessonsTopic, all}}
	return r, true, nil
}

// markup matches the links, emphasis and comments of Markdown. Its two capture groups are the text to keep: that of a link, and the
// emphasized text.
var markup = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)|\*+([^*]+)\*+|<!--.*?-->`)

// plainText converts Markdown for a terminal. It folds the paragraphs, and leaves code blocks as they are.
func plainText(markdown string, width int) string {
	var blocks []string
	for i, part := range strings.Split(markdown, "```") {
		if isCode := i%2 == 1; isCode {
			_, code, _ := strings.Cut(part, "\n") // after the name of the language
			blocks = append(blocks, strings.TrimSuffix(code, "\n"))
			continue
		}
		for paragraph := range strings.SplitSeq(part, "\n\n") {
			if words := strings.Fields(markup.ReplaceAllString(paragraph, "$1$2")); len(words) > 0 {
				blocks = append(blocks, tty.Fold(strings.Join(words, " "), width))
			}
		}
	}
	return strings.Join(blocks, "\n\n") + "\n"
}
