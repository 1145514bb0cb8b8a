package repl

import (
	"strconv"

	"dmalloc/message"
)

// errorsTopic is the subject under which `h` lists the error codes.
const errorsTopic = "errors"

// helpErrors is `h errors` and `h CODE`. It returns false for any other word.
func helpErrors(word string, width int) (Result, bool) {
	if word == errorsTopic {
		r := Result{
			Fields:  []Field{{"errors", message.Explanations()}},
			Columns: []string{"code", "http", "means"},
			Right:   []bool{false, true},
			Note:    "`h CODE` explains how to handle an error; docs/reference/errors.md is the full reference",
		}
		for _, e := range message.Explanations() {
			r.Rows = append(r.Rows, []string{e.Code, strconv.Itoa(e.HTTP), e.Means})
		}
		return r, true
	}

	e, ok := message.FindExplanation(word)
	if !ok {
		return Result{}, false
	}
	return Result{
		Text:    fold(e.Page(), width),
		Fields:  []Field{{"errors", []message.Explanation{e}}},
		Columns: []string{"code", "http", "means", "done", "do"},
		Rows:    [][]string{{e.Code, strconv.Itoa(e.HTTP), e.Means, e.Done, e.Do}},
	}, true
}
