package repl

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"dmalloc/message"
)

// maxLine bounds a line, so that a stream without newlines cannot fill the memory.
const maxLine = 8 << 20

// Word is a piece of a line. One that was quoted is never a number, a flag or `_`.
type Word struct {
	Text   string
	Quoted bool
	Raw    string // the word as typed, with its quotes; set only where JSON may appear
}

// Command is one that was understood as far as its words go.
type Command struct {
	name    string   // as typed
	Verb    *Verb    // nil: an empty line or a comment
	forms   []form   // of the verb
	Args    []Word   // the positional arguments
	options []option // in the order typed
	files   []string // the arguments and option values that are a FILE, except for scripts to replay; set by check
	rawArgs string   // what follows the name, verbatim; all of it behind a word that is no command
	after   string   // the whole line after the name
	Tail    string   // the rest of the line, verbatim, for forms that end in DATA, QUERY, TEXT or LINE
	HasTail bool     // whether the form ends in such a tail, empty or not
	next    string   // what follows the ';' that ended the command
	more    bool     // whether a ';' did
	Comment string   // the comment that ended the command
}

// checkLine refuses bytes that cannot be part of a command.
func checkLine(line string) error {
	switch {
	case len(line) > maxLine:
		return tooLong()
	case strings.IndexByte(line, 0) >= 0:
		return message.Errorf(message.InvalidArgument, "the line contains a NUL byte at position %d and was not run; write binary data from a file", strings.IndexByte(line, 0)+1)
	case !utf8.ValidString(line):
		return message.Errorf(message.InvalidArgument, "the line is not valid UTF-8 and was not run; save the script as UTF-8, and write binary data from a file")
	case strings.HasPrefix(strings.TrimLeft(line, Spaces), "#") && strings.Contains(strings.TrimRight(line, Spaces), "\r"):
		return message.Errorf(message.InvalidArgument, "the line is a comment that contains carriage returns, so nothing was run; if they are line endings, convert them to newlines")
	}
	return nil
}

func tooLong() error {
	return message.Errorf(message.InvalidArgument, "the line is longer than %s and was not run; write large data from a file", message.SizeText(maxLine))
}

// parse reads a line that holds one command. Its error is about words and quotes; whether the words make sense is the
// verb's to say.
func parse(line string) (Command, error) {
	c, err := parseNext(line)
	if rest := strings.TrimLeft(c.next, Spaces+";"); err == nil && rest != "" && rest[0] != '#' {
		return c, message.Errorf(message.InvalidArgument, "expected a single command, but %s follows it", message.Quote(rest))
	}
	return c, err
}

// parseNext reads the first command of a line. It ends at a ';' or at a comment, unless it takes the rest of the line as
// text. Behind a word that is no command nothing is read, for it may be text.
func parseNext(line string) (c Command, err error) {
	rest := strings.TrimLeft(line, Spaces)
	rest = rest[len(pastedPrompt.FindString(rest)):]
	if c.ends(rest) {
		return c, nil
	}
	first, rest, err := nextWord(strings.TrimLeft(rest, Spaces))
	if err != nil {
		return c, err
	}
	if err := checkSeparator(line, rest); err != nil {
		return c, err
	}
	c.name, c.after = first.Text, rest
	if c.Verb, err = find(first.Text); err != nil {
		if c.rawArgs = rest; strings.HasPrefix(rest, ";") {
			c.ends(rest)
		}
		return c, err
	}
	err = c.read(rest)
	return c, err
}

// ends says whether a command ends where the rest of its line begins.
func (c *Command) ends(rest string) bool {
	rest = strings.TrimLeft(rest, Spaces)
	if rest != "" && rest[0] == ';' {
		c.next, c.more = rest[1:], true
	} else {
		c.Comment = rest
	}
	return endsCommand(rest)
}

// endsCommand reports whether s, which does not begin with a space, holds no further word of the command.
func endsCommand(s string) bool { return s == "" || s[0] == ';' || s[0] == '#' }

// endsWord reports whether a word can end just before s.
func endsWord(s string) bool { return s == "" || strings.ContainsAny(FirstRune(s), Spaces+";") }

// pastedPrompt is the prompt of a shell, of this one or of another, that was copied together with its line.
var pastedPrompt = regexp.MustCompile(`^(dmalloc( ?\[?n?[0-9]+!?\]?)?( begun)?>|[$>])([ \t\x{a0}]+|$)`)

// Spaces separate words. Those beyond the first two come with text that is pasted from a page or a word processor.
const Spaces = " \t\r\v\f\u0085\u00a0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a\u200b\u2028\u2029\u202f\u205f\u2060\u3000\ufeff"

// wordBegins says whether a word can begin at a place in a string.
func wordBegins(s string, at int) bool {
	r, n := utf8.DecodeLastRuneInString(s[:at])
	return n == 0 || r == ';' || strings.ContainsRune(Spaces, r)
}

// curlyQuotes are the quotes that word processors make, each with those that close it. Which of them does depends on the language.
var curlyQuotes = map[rune]string{'“': `”“"`, '”': `”"`, '„': `“”"`, '«': "»", '»': "«", '‘': "’", '‚': "‘’"}

// nextWord cuts a word off a string that does not begin with a blank. A word that begins with a quote ends
// with the same quote; inside double quotes \" and \\ stand for " and \. A quote that begins a word and
// is never closed is an error here; inside a word it is a character like any other.
func nextWord(s string) (Word, string, error) {
	first, open := utf8.DecodeRuneInString(s)
	closers := curlyQuotes[first]
	if first != '"' && first != '\'' && closers == "" {
		end := strings.IndexAny(s, Spaces+";")
		if end < 0 {
			end = len(s)
		}
		return Word{Text: normalizeDashes(s[:end])}, s[end:], nil
	}
	end := closingQuote(s)
	if closers != "" {
		end = open + strings.IndexAny(s[open:], closers)
	}
	if end < open {
		return Word{}, "", message.Errorf(message.InvalidArgument, "missing closing quote for %s", message.Quote(s[open:]))
	}
	_, n := utf8.DecodeRuneInString(s[end:])
	text, rest := s[open:end], s[end+n:]
	if !endsWord(rest) {
		return Word{}, "", message.Errorf(message.InvalidArgument, "missing space after the quoted word %s", message.Quote(text))
	}
	if first == '"' {
		text = strings.NewReplacer(`\\`, `\`, `\"`, `"`).Replace(text)
	}
	return Word{Text: text, Quoted: true}, rest, nil
}

func FirstRune(s string) string {
	_, n := utf8.DecodeRuneInString(s)
	return s[:n]
}

// dashes are what word processors make of - and --.
const dashes = "‐‑‒–—―−"

// normalizeDashes gives a word that begins with such a dash the one that was typed: before a letter that were two.
func normalizeDashes(w string) string {
	rest := strings.TrimLeft(w, "-"+dashes)
	switch {
	case rest == "" || !strings.ContainsAny(w[:len(w)-len(rest)], dashes):
		return w
	case rest[0] >= '0' && rest[0] <= '9':
		return "-" + rest
	}
	return "--" + rest
}

// closingQuote is the place of the quote that closes the one s begins with, or -1.
func closingQuote(s string) int {
	for i := 1; i < len(s); i++ {
		switch {
		case s[i] == s[0]:
			return i
		case s[i] == '\\' && s[0] == '"':
			i++
		}
	}
	return -1
}

// Split cuts what -c was given into its commands: at newlines, and at each ';' outside quotes. A quote opens only at
// the beginning of a word and only if it is closed in the same command line, so that "it's" needs no care. A \r belongs to
// the newline after it, also where a shell has taken the last newline away.
func Split(s string) []string {
	var (
		out   []string
		start int
	)
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == ';':
			out = append(out, s[start:i])
			start = i + 1
		case c == '\n':
			out = append(out, strings.TrimSuffix(s[start:i], "\r"))
			start = i + 1
		case (c == '"' || c == '\'') && wordBegins(s[start:], i-start):
			line, _, _ := strings.Cut(s[i:], "\n")
			if end := closingQuote(line); end > 0 {
				i += end
			}
		}
	}
	return append(out, strings.TrimSuffix(s[start:], "\r"))
}

// IsNumber says whether a word is meant as a number, a good one or not: then it is not a file's name.
func (w Word) IsNumber() bool {
	s := w.Text
	if w.Quoted || s == "" || !strings.ContainsRune("0123456789+-.", rune(s[0])) {
		return false
	}
	if _, err := message.ParseSize(strings.TrimLeft(s, "+-")); err == nil {
		return true
	}
	_, err := strconv.ParseFloat(s, 64)
	if err == nil || errors.Is(err, strconv.ErrRange) {
		return true
	}
	_, err = strconv.ParseInt(s, 0, 64)
	return err == nil || errors.Is(err, strconv.ErrRange)
}

// ParseSize reads a size that must not be zero.
func ParseSize(w, what string) (uint64, error) {
	n, err := message.ParseSize(w)
	if err == nil && n == 0 {
		return 0, message.Errorf(message.InvalidArgument, "%s of 0 bytes is not allowed; the minimum is 1 byte", what)
	}
	return n, err
}

// ParseAddress reads an address that a user typed in the call: hexadecimal with 0x, decimal, or `_` for the last one
// printed, or a name; +N goes N bytes on. Every command reads its addresses here.
func (s *Shell) ParseAddress(c *Call, w Word) (message.Addr, error) {
	base, offset, plus := strings.Cut(w.Text, "+")
	a := s.last
	if base == "_" && !w.Quoted {
		if !s.hasLast {
			return 0, message.Errorf(message.InvalidArgument, "_ is not set yet: it refers to the last address that m, t or d printed")
		}
	} else {
		var err error
		if a, err = message.ParseAddr(base); err != nil && message.IsName(base) {
			a, err = s.resolveName(c, base)
		}
		if err != nil {
			return 0, err
		}
	}
	if !plus {
		return a, nil
	}
	n, err := message.ParseSize(offset)
	if err != nil {
		return 0, message.Errorf(message.InvalidArgument, "invalid offset %s: expected a number of bytes, such as 16, 4k or 0x10", message.Quote(offset))
	}
	if uint64(a)+n < n {
		return 0, message.Errorf(message.InvalidArgument, "%s is beyond the end of the address space", message.Quote(w.Text))
	}
	return a + message.Addr(n), nil
}

// ParseNode reads the number of a node.
func ParseNode(w string) (message.NodeID, error) {
	n, err := message.ParseNumber(w)
	switch {
	case errors.Is(err, strconv.ErrRange) || err == nil && n >= message.MaxNodes:
		return 0, message.Errorf(message.NoSuchNode, "node %s does not exist; run `nodes` to list the nodes", message.Quote(w))
	case err != nil:
		return 0, message.Errorf(message.InvalidArgument, "invalid node number %s; run `nodes` to list the nodes", message.Quote(w))
	}
	return message.NodeID(n), nil
}

// ParseCompany reads the number of a company.
func ParseCompany(w string) (message.CompanyID, error) {
	n, err := message.ParseNumber(w)
	if err != nil || n > message.MaxCompany {
		return 0, message.Errorf(message.InvalidArgument, "invalid company number %s; run `companies` to list the companies", message.Quote(w))
	}
	return message.CompanyID(n), nil
}

// ParseCount reads how many of something are wanted.
func ParseCount(w string) (int, error) {
	n, err := message.ParseNumber(w)
	if err != nil || n == 0 || n > math.MaxInt32 {
		return 0, message.Errorf(message.InvalidArgument, "invalid count %s: expected a positive integer", message.Quote(w))
	}
	return int(n), nil
}

// QuoteWord is a word as it has to be typed.
func QuoteWord(s string) string {
	if strings.ContainsAny(s, Spaces+`;"'*`) || s == "" || s[0] == '#' || strings.HasPrefix(normalizeDashes(s), "-") {
		return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"`
	}
	return s
}

const quotesNote = "note: the quotes were written as part of the data; omit them to write only the text"

// NoteQuotes returns quotesNote if data is one quoted word and its first size bytes include the opening quote.
func NoteQuotes(data string, size int) string {
	text := strings.TrimLeft(data, Spaces)
	w, rest, err := nextWord(text)
	if err == nil && w.Quoted && endsCommand(strings.TrimLeft(rest, Spaces)) && size > len(data)-len(text) {
		return quotesNote
	}
	return ""
}

// ParsePosition reads a place in a document, which counts from 0: 2 or @2.
func ParsePosition(w string) (int, bool) {
	n, err := strconv.ParseUint(strings.TrimPrefix(w, "@"), 10, 31)
	return int(n), err == nil
}
