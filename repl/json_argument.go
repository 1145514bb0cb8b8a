package repl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"dmalloc/internal/core/text"
)

// nextJSON cuts a JSON argument off s. A valid value is one argument, whatever spaces it contains, so that options, a
// comment or another command can follow it. So is a single word, which may be a file name. The end of anything else is
// unknown, so it takes the rest of the line, and the command reports what is wrong with it.
func nextJSON(s string) (word, string) {
	if w, rest, ok := cutJSON(s); ok {
		return w, rest
	}
	if w, rest, err := nextRawWord(s); err == nil && s[0] != '{' {
		after := strings.TrimLeft(rest, blanks)
		if json.Valid([]byte(w.json())) || endsCommand(after) || peek(after).isOption() {
			return w, rest
		}
	}
	all := strings.TrimRight(s, blanks)
	return word{text: all, raw: all}, ""
}

// nextKeyOrJSON cuts off an argument that may be a key or JSON. Keys such as {user}:1 may begin like JSON.
func nextKeyOrJSON(s string) (word, string, error) {
	if w, rest, ok := cutJSON(s); ok {
		return w, rest, nil
	}
	w, rest, err := nextRawWord(s)
	if !w.quoted && strings.ContainsAny(w.raw, "“”„") && json.Valid([]byte(typedJSON(s))) {
		all := strings.TrimRight(s, blanks)
		return word{text: all, raw: all}, "", nil
	}
	return w, rest, err
}

// nextRawWord is nextWord, and also keeps the word as it was typed.
func nextRawWord(s string) (word, string, error) {
	w, rest, err := nextWord(s)
	if err == nil {
		w.raw = s[:len(s)-len(rest)]
	}
	return w, rest, err
}

// cutJSON cuts off a valid object or array, or any valid value in single quotes. Its strings may contain apostrophes.
func cutJSON(s string) (w word, rest string, ok bool) {
	body, quoted := strings.CutPrefix(s, "'")
	if !quoted && s[0] != '{' && s[0] != '[' {
		return w, "", false
	}
	d := json.NewDecoder(strings.NewReader(body))
	if d.Decode(new(json.RawMessage)) != nil {
		return w, "", false
	}
	rest = body[d.InputOffset():]
	if quoted {
		rest = strings.TrimLeft(rest, blanks)
	}
	w = word{text: body[:len(body)-len(rest)], quoted: quoted}
	if quoted {
		if rest, ok = strings.CutPrefix(rest, "'"); !ok {
			return word{}, "", false
		}
	}
	w.raw = s[:len(s)-len(rest)]
	return w, rest, endsWord(rest)
}

// json returns the JSON text that the argument stands for, which may be invalid.
func (w word) json() string { return typedJSON(cmp.Or(w.raw, w.text)) }

// validJSON returns the JSON that the value of an option stands for, or an error that names the option.
func (w word) validJSON(option string) (json.RawMessage, error) {
	b := []byte(w.json())
	if err := text.CheckJSON(b); err != nil {
		return nil, fmt.Errorf("%s: %w", option, err)
	}
	return b, nil
}

// typographic are the quotes that word processors make of ".
var typographic = strings.NewReplacer("“", `"`, "”", `"`, "„", `"`)

// typedJSON undoes what typing and pasting do to JSON. It drops single quotes around it, which JSON never begins with,
// and straightens a word processor's double quotes if they alone make it invalid.
func typedJSON(s string) string {
	s = strings.Trim(s, blanks)
	for _, pair := range [][2]string{{"'", "'"}, {"‘", "’"}} {
		if inner, ok := strings.CutPrefix(s, pair[0]); ok && strings.HasSuffix(inner, pair[1]) {
			s = strings.Trim(strings.TrimSuffix(inner, pair[1]), blanks)
			break
		}
	}
	if plain := typographic.Replace(s); plain != s && !json.Valid([]byte(s)) && json.Valid([]byte(plain)) {
		return plain
	}
	return s
}
