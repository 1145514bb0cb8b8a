package repl

import (
	"strconv"

	"dmalloc/message"
)

// errorsTopic is what `h` shows the codes of errors for.
const errorsTopic = "errors"

// helpErrors is `h errors` and `h CODE`; false if the word is neither.
func helpErrors(word string, width int) (result, bool) {
	if word == errorsTopic {
		r := result{fields: []field{{"errors", message.Explanations()}}, columns: []string{"code", "http", "means"}, right: []bool{false, true},
			note: "`h CODE` explains how to handle an error; docs/reference/errors.md is the full reference"}
		for _, e := range message.Explanations() {
			r.rows = append(r.rows, []string{e.Code, strconv.Itoa(e.HTTP), e.Means})
		}
		return r, true
	}
	e, ok := message.FindExplanation(word)
	if !ok {
		return result{}, false
	}
	return result{text: fold(e.Page(), width), fields: []field{{"errors", []message.Explanation{e}}},
		columns: []string{"code", "http", "means", "done", "do"}, rows: [][]string{{e.Code, strconv.Itoa(e.HTTP), e.Means, e.Done, e.Do}}}, true
}
