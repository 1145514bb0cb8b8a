package text

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"dmalloc/message"
)

// ErrorAt returns an InvalidArgument error that names the line and column of b[offset], counted from 1 as editors do.
func ErrorAt(b []byte, offset int, reason string) error {
	before := b[:min(max(offset, 0), len(b))]
	// A line ends with LF, CR or CRLF.
	lineEnds := bytes.Count(before, []byte("\n")) + bytes.Count(before, []byte("\r")) - bytes.Count(before, []byte("\r\n"))
	lineStart := bytes.LastIndexAny(before, "\r\n") + 1
	column := 1 + utf8.RuneCount(before[lineStart:])
	return message.Errorf(message.InvalidArgument, "%s (line %d, column %d)", reason, lineEnds+1, column)
}

// CheckJSON returns nil if b is one JSON value in UTF-8. Otherwise its error names the first mistake, with line and column.
func CheckJSON(b []byte) error {
	if len(bytes.TrimSpace(b)) == 0 {
		return message.Errorf(message.InvalidArgument, "invalid JSON: the text is empty")
	}
	if !utf8.Valid(b) {
		return ErrorAt(b, firstInvalidByte(b), "invalid JSON: the text is not valid UTF-8; save it as UTF-8")
	}
	if json.Valid(b) {
		return nil
	}

	// A decoder reports a truncated text as such. Unmarshal would blame a character that is not there.
	d := json.NewDecoder(bytes.NewReader(b))
	var syntax *json.SyntaxError
	err := d.Decode(new(json.RawMessage))
	switch {
	case err == nil:
		rest := bytes.TrimLeft(b[d.InputOffset():], " \t\r\n")
		return ErrorAt(b, len(b)-len(rest), "invalid JSON: unexpected text after the value")
	case errors.As(err, &syntax):
		// Find the wrong byte. The offset follows the whole character or escape sequence that contains it.
		at := min(max(int(syntax.Offset)-1, 0), len(b)-1)
		if escape := firstInvalidEscape(b, at); escape >= 0 {
			return ErrorAt(b, escape, `invalid JSON: invalid escape sequence; write a backslash as \\`)
		}
		// Move back to the first byte of the character.
		for !utf8.RuneStart(b[at]) {
			at--
		}
		return ErrorAt(b, at, "invalid JSON: "+syntaxReason(b, at, syntax))
	}
	// Any other error means that the text ends inside the value.
	return ErrorAt(b, len(bytes.TrimRight(b, " \t\r\n")), "invalid JSON: unexpected end of the text")
}

// syntaxReason explains the syntax error at b[at]. It names the habits that people bring from other languages.
func syntaxReason(b []byte, at int, err *json.SyntaxError) string {
	r, _ := utf8.DecodeRune(b[at:])
	switch {
	case strings.ContainsRune("'“”„‟«»‘’‚″", r):
		return fmt.Sprintf(`unexpected %c; JSON strings need straight double quotes (")`, r)
	case r == '#' || bytes.HasPrefix(b[at:], []byte("//")) || bytes.HasPrefix(b[at:], []byte("/*")):
		return "comments are not allowed"
	case (r == '}' || r == ']') && bytes.HasSuffix(bytes.TrimRight(b[:at], " \t\r\n"), []byte(",")):
		return fmt.Sprintf("a comma before %c is not allowed", r)
	case r >= utf8.RuneSelf:
		return fmt.Sprintf("unexpected character %q", r)
	}
	return err.Error()
}

// firstInvalidEscape returns the offset of the first invalid escape sequence that begins before the syntax error at b[end], or -1.
func firstInvalidEscape(b []byte, end int) int {
	for at := 0; at < end; at++ {
		if b[at] != '\\' {
			continue
		}
		rest := b[at+1:]
		isCodeUnit := len(rest) >= 5 && rest[0] == 'u' && len(bytes.Trim(rest[1:5], "0123456789abcdefABCDEF")) == 0
		if !isCodeUnit && strings.IndexByte(`"\/bfnrt`, rest[0]) < 0 {
			return at
		}
		at++ // skip the escaped character, which may be a backslash
	}
	return -1
}

// firstInvalidByte returns the offset of the first byte that is not valid UTF-8, or len(b).
func firstInvalidByte(b []byte) int {
	for at := 0; at < len(b); {
		r, n := utf8.DecodeRune(b[at:])
		if r == utf8.RuneError && n == 1 {
			return at
		}
		at += n
	}
	return len(b)
}

// UnmarshalJSON is json.Unmarshal for the contents of a file. It accepts what Decode accepts, and its errors name line and column.
func UnmarshalJSON(b []byte, v any) error {
	b, err := Decode(b)
	if err != nil {
		return err
	}
	if err := CheckJSON(b); err != nil {
		return err
	}

	err = json.Unmarshal(b, v)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		subject := "the value"
		if wrong.Field != "" {
			subject = message.Quote(wrong.Field)
		}
		// Offset counts the bytes that were read, so the last of them is at Offset-1.
		return ErrorAt(b, int(wrong.Offset)-1, fmt.Sprintf("%s cannot be a JSON %s", subject, wrong.Value))
	}
	return err
}

// Lenient are the options under which jsontext accepts what json.Valid accepts.
var Lenient = jsonv2.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// NewDecoder returns a decoder that reads b in place. It leaves duplicate names, invalid UTF-8 and unpaired surrogates to its caller.
func NewDecoder(b []byte) *jsontext.Decoder { return jsontext.NewDecoder(bytes.NewBuffer(b), Lenient) }

// Unquote decodes a valid JSON string. The result is part of s, unless s has escapes. With an error, an unpaired surrogate has
// become U+FFFD.
func Unquote(s []byte) ([]byte, error) {
	if bytes.IndexByte(s, '\\') < 0 {
		return s[1 : len(s)-1], nil
	}
	return jsontext.AppendUnquote(nil, s)
}

// NextOffset returns where the next token of d begins. b is its input.
func NextOffset(d *jsontext.Decoder, b []byte) int {
	return len(b) - len(bytes.TrimLeft(b[d.InputOffset():], " \t\r\n,:"))
}
