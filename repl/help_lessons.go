package repl

import (
	"fmt"
	"strconv"
	"strings"

	"dmalloc/docs"
	"dmalloc/internal/core/lesson"
	"dmalloc/message"
)

const lessonsTopic = "lessons"

// helpLessons is `h lessons`, which lists the lessons of the manual, and `h lessons NUMBER`, which shows one. `h lesson` is the
// help of that command, unless a number follows.
func helpLessons(words []Word, width int) (_ Result, ok bool, _ error) {
	name := strings.ToLower(words[0].Text)
	numberedSingular := name == "lesson" && len(words) > 1 && words[1].IsNumber()
	if name != lessonsTopic && !numberedSingular {
		return Result{}, false, nil
	}
	course, err := lesson.Parse(docs.Lessons)
	if err != nil {
		return Result{}, true, err
	}

	type entry struct {
		Number int    `json:"number"`
		Title  string `json:"title"`
		Text   string `json:"text,omitempty"`
	}
	var all []entry
	r := Result{Columns: []string{"number", "title"}}
	for _, l := range course.Lessons {
		if len(words) == 2 && words[1].Text == strconv.Itoa(l.Number) {
			text := lesson.PlainText(l.Markdown, width)
			return Result{
				Text:   fmt.Sprintf("%d. %s\n\n%s", l.Number, l.Title, text),
				Fields: []Field{{"lesson", entry{l.Number, l.Title, text}}},
			}, true, nil
		}

		all = append(all, entry{Number: l.Number, Title: l.Title})
		r.Rows = append(r.Rows, []string{strconv.Itoa(l.Number), l.Title})
		r.Text += fmt.Sprintf("  h lessons %d  %s\n", l.Number, l.Title)
	}

	if len(words) > 1 {
		typed := words[len(words)-1].Text
		return Result{}, true, message.Errorf(message.InvalidArgument,
			"there is no lesson %s: expected one number from 1 to %d; `h lessons` lists them", message.Quote(typed), len(all))
	}
	r.Text += "\n" + lesson.PlainText(course.Introduction, width)
	r.Fields = []Field{{lessonsTopic, all}}
	return r, true, nil
}

// lessonTitles returns a passage for each lesson, for the search.
func lessonTitles() (all []passage) {
	course, _ := lesson.Parse(docs.Lessons) // `h lessons` reports a malformed page
	for _, l := range course.Lessons {
		all = append(all, passage{Subject: fmt.Sprint("lesson ", l.Number), Text: l.Title, lesson: true})
	}
	return all
}
