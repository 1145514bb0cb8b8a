package csvtext

import (
	"strconv"
	"strings"
	"unicode"

	"dmalloc/message"
)

// None is the value of Quote, Header and Comment for a file that has no such thing.
const None = "none"

// The other values of Quote.
const (
	DoubleQuotes    = "double"
	SingleQuotes    = "single"
	backslashQuotes = "backslash" // double quotes, with \" inside them
	Escapes         = "escape"    // no quotes, but \t, \n, \\ and \N, as in the text format of PostgreSQL and MySQL
)

// delimiterNames spare users from quoting these characters in a shell or a URL.
var delimiterNames = map[byte]string{',': "comma", ';': "semicolon", '\t': "tab", '|': "pipe", ' ': "space"}

// Options is what the user has said about a file. An empty option is detected.
type Options struct {
	Delimiter string // one of delimiterNames, or a character
	Quote     string // double, single, backslash, escape or None
	Header    string // the number of the header's line, or None
	Comment   string // the text with which comment lines begin, or None
}

// Check refuses unknown option values.
func (o Options) Check() error {
	switch {
	case o.Delimiter != "" && o.delimiter() == 0:
		return invalid("invalid delimiter %s: expected comma, semicolon, tab, pipe, space or one ASCII punctuation character",
			message.Quote(o.Delimiter))
	case o.Quote != "" && o.quoting() == "":
		return invalid("invalid quoting %s: expected double, single, backslash, escape or none", message.Quote(o.Quote))
	case o.Header != "" && o.Header != None && o.HeaderLine() < 1:
		return invalid("invalid header %s: expected the number of its line, such as 1, or none", message.Quote(o.Header))
	}
	return nil
}

// delimiter returns the character that the option names, or 0 if the option is empty or invalid.
func (o Options) delimiter() byte {
	for c, name := range delimiterNames {
		// Accept the name, or the character as Go escapes it, such as \t.
		if o.Delimiter == name || o.Delimiter == strings.Trim(strconv.QuoteRune(rune(c)), "'") {
			return c
		}
	}
	if len(o.Delimiter) != 1 {
		return 0
	}

	c := rune(o.Delimiter[0])
	if c >= unicode.MaxASCII || unicode.IsLetter(c) || unicode.IsDigit(c) {
		return 0
	}
	if strings.ContainsRune("\"'\r\n", c) {
		return 0
	}
	return byte(c)
}

// DelimiterName returns the value of the option Delimiter for a character.
func DelimiterName(c byte) string {
	if name, ok := delimiterNames[c]; ok {
		return name
	}
	return string(rune(c))
}

// quoting returns the canonical value of the option Quote, or "" if it is empty or invalid.
func (o Options) quoting() string {
	switch o.Quote {
	case DoubleQuotes, `"`:
		return DoubleQuotes
	case SingleQuotes, "'":
		return SingleQuotes
	case backslashQuotes, Escapes, None:
		return o.Quote
	}
	return ""
}

// HeaderLine returns 0 unless the option names a line.
func (o Options) HeaderLine() int {
	n, _ := strconv.Atoi(o.Header)
	return n
}

// Doubt is the error of a file that has more than one plausible reading.
type Doubt struct {
	Problem string
	Option  string // the option that settles it: "comment", "delimiter" or "header"
	Choices []Choice
}

// Choice is a value of an option, and what the file then means.
type Choice struct{ Value, Meaning string }

func (d *Doubt) Error() string { return d.Problem }

func invalid(format string, args ...any) error {
	return message.Errorf(message.InvalidArgument, format, args...)
}
