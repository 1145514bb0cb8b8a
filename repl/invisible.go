package repl

import (
	"strings"
	"unicode/utf8"

	"dmalloc/message"
)

// zeroWidth are the members of Spaces that a terminal does not show.
const zeroWidth = "\u200b\u2060\ufeff"

var zeroWidthNames = map[rune]string{'\u200b': "zero-width space", '\u2060': "word joiner", '\ufeff': "byte-order mark"}

// checkSeparator returns an error if only invisible characters separate two words, because the user sees those as one word. rest is
// the part of line that follows the first word.
func checkSeparator(line, rest string) error {
	after := strings.TrimLeft(rest, zeroWidth)
	if len(after) == len(rest) || endsWord(after) {
		return nil
	}

	// Find the two parts of the word, for the error.
	before := line[:len(line)-len(rest)]
	earlierWords := strings.TrimRightFunc(before, func(r rune) bool { return !strings.ContainsRune(Spaces, r) })
	before = before[len(earlierWords):]
	if end := strings.IndexAny(after, Spaces+";"); end >= 0 {
		after = after[:end]
	}
	r, _ := utf8.DecodeRuneInString(rest)
	return message.Errorf(message.InvalidArgument, "found an invisible character, %U (%s), between %s and %s; delete it or replace it with a space, or quote the word if the character is part of it",
		r, zeroWidthNames[r], message.Quote(before), message.Quote(after))
}
