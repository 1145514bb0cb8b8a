package repl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"dmalloc/internal/core/text"
)

// nextJSON cuts a JSON argument off s, and returns it and the rest of s. There are three cases:
//
//   - A valid value is one argument, whatever spaces it contains. Options, a comment or another command can follow it.
//   - A single word before an option or the end of the command is one argument too, because it may be a file name.
//   - Anything else has no recognizable end. It takes the rest of the line, and the command reports what is wrong with it.
func nextJSON(s string) (Word, string) {
	if w, rest, ok := cutJSON(s); ok {
		return w, rest
	}
	if w, rest, err := nextRawWord(s); err == nil && s[0] != '{' { // a { that cutJSON has refused begins an invalid object
		after := strings.TrimLeft(rest, Spaces)
		if json.Valid([]byte(w.JSON())) || endsCommand(after) || peek(after).isOption() {
			return w, rest
		}
	}

	all := strings.TrimRight(s, Spaces)
	return Word{Text: all, Raw: all}, ""
}

// nextKeyOrJSON cuts off an argument that may be a key or JSON. Keys such as {user}:1 may begin like JSON.
func nextKeyOrJSON(s string) (Word, string, error) {
	if w, rest, ok := cutJSON(s); ok {
		return w, rest, nil
	}
	w, rest, err := nextRawWord(s)

	// JSON whose quotes a word processor has replaced takes the rest of the line.
	hasCurlyQuotes := !w.Quoted && strings.ContainsAny(w.Raw, "“”„")
	if hasCurlyQuotes && json.Valid([]byte(typedJSON(s))) {
		all := strings.TrimRight(s, Spaces)
		return Word{Text: all, Raw: all}, "", nil
	}
	return w, rest, err
}

// nextRawWord is nextWord, and also keeps the word as it was typed.
func nextRawWord(s string) (Word, string, error) {
	w, rest, err := nextWord(s)
	if err == nil {
		w.Raw = s[:len(s)-len(rest)]
	}
	return w, rest, err
}

// cutJSON cuts off a valid object or array, or any valid value in single quotes. Its strings may contain apostrophes.
func cutJSON(s string) (w Word, rest string, ok bool) {
	body, quoted := strings.CutPrefix(s, "'")
	if !quoted && s[0] != '{' && s[0] != '[' {
		return w, "", false
	}

	d := json.NewDecoder(strings.NewReader(body))
	if err := d.Decode(new(json.RawMessage)); err != nil {
		return w, "", false
	}

	rest = body[d.InputOffset():]
	if quoted {
		rest = strings.TrimLeft(rest, Spaces)
	}
	w = Word{Text: body[:len(body)-len(rest)], Quoted: quoted}
	if quoted {
		rest, ok = strings.CutPrefix(rest, "'")
		if !ok {
			return Word{}, "", false
		}
	}
	w.Raw = s[:len(s)-len(rest)]
	return w, rest, endsWord(rest)
}

// JSON returns the JSON text that the argument stands for, which may be invalid.
func (w Word) JSON() string { return typedJSON(cmp.Or(w.Raw, w.Text)) }

// ValidJSON returns the JSON that the value of an option stands for, or an error that names the option.
func (w Word) ValidJSON(option string) (json.RawMessage, error) {
	b := []byte(w.JSON())
	if err := text.CheckJSON(b); err != nil {
		return nil, fmt.Errorf("%s: %w", option, err)
	}
	return b, nil
}

// typographic straightens the quotes that word processors substitute for ".
var typographic = strings.NewReplacer("“", `"`, "”", `"`, "„", `"`)

// typedJSON undoes what typing and pasting do to JSON. It drops single quotes around it, which JSON never begins with,
// and straightens a word processor's double quotes if they alone make it invalid.
func typedJSON(s string) string {
	s = strings.Trim(s, Spaces)
	for _, pair := range [][2]string{{"'", "'"}, {"‘", "’"}} {
		if inner, ok := strings.CutPrefix(s, pair[0]); ok && strings.HasSuffix(inner, pair[1]) {
			s = strings.Trim(strings.TrimSuffix(inner, pair[1]), Spaces)
			break
		}
	}

	plain := typographic.Replace(s)
	if plain != s && !json.Valid([]byte(s)) && json.Valid([]byte(plain)) {
		return plain
	}
	return s
}
