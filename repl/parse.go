package repl

import (
	"context"
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"dmalloc/internal/command/byname"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// maxLine bounds a line, so that a stream without newlines cannot fill the memory.
const maxLine = 8 << 20

// Word is one word of a line. A quoted word is never a number, an option or `_`.
type Word struct {
	Text   string
	Quoted bool
	Raw    string // the word as typed, with its quotes; set only where JSON may appear
}

// Command is a parsed command. Its arguments have not necessarily been checked against its forms. For example:
//
//	m 100 --acks all; t
//	name is "m", Args has 100, options has --acks, rawArgs has both as text, and next is " t"
type Command struct {
	name  string // the first word as it was typed, which may be an abbreviation or an alias
	Verb  *Verb  // the command that name stands for; nil for an empty line, a comment, or an unknown command
	forms []form // the forms of Verb, parsed

	// The arguments, parsed.
	Args    []Word   // the positional arguments
	options []option // in the order typed
	files   []string // the arguments and option values that are a FILE, except for scripts to replay; set by check

	// Parts of the line, verbatim.
	rawArgs string // this command's arguments and options; the same as after if the command is unknown
	after   string // everything after the name, including any later commands
	Tail    string // the rest of the line, for forms that end in DATA, QUERY, TEXT or LINE
	HasTail bool   // whether the form ends in such a tail, empty or not
	next    string // what follows the ';' that ended the command
	more    bool   // a ';' ended the command, so next must be parsed too

	traced  bool   // the line has the prefix `trace`
	Comment string // the comment that ended the command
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
	case isCommentWithCarriageReturns(line):
		return message.Errorf(message.InvalidArgument, "the line is a comment that contains carriage returns, so nothing was run; if they are line endings, convert them to newlines")
	}
	return nil
}

// isCommentWithCarriageReturns detects a script whose lines end in \r alone, and whose first comment would swallow the rest.
func isCommentWithCarriageReturns(line string) bool {
	isComment := strings.HasPrefix(strings.TrimLeft(line, Spaces), "#")
	return isComment && strings.Contains(strings.TrimRight(line, Spaces), "\r")
}

func tooLong() error {
	return message.Errorf(message.InvalidArgument, "the line is longer than %s and was not run; write large data from a file", message.SizeText(maxLine))
}

// parse parses a line that holds one command. It reports errors in words and quotes; check validates the arguments.
func parse(line string) (Command, error) {
	c, err := parseNext(line)
	rest := strings.TrimLeft(c.next, Spaces+";")
	commandFollows := rest != "" && rest[0] != '#'
	if err == nil && commandFollows {
		return c, message.Errorf(message.InvalidArgument, "expected a single command, but %s follows it", message.Quote(rest))
	}
	return c, err
}

// parseOne parses the first command of a line. If the line begins with the prefix `trace`, it stops there: it sets c.traced, and
// leaves the traced command in c.after for parseNext.
func parseOne(line string) (c Command, err error) {
	rest := strings.TrimLeft(line, Spaces)
	rest = rest[len(pastedPrompt.FindString(rest)):] // skip a prompt that was pasted with the command
	if c.ends(rest) {
		return c, nil
	}

	first, rest, err := nextWord(strings.TrimLeft(rest, Spaces))
	if err != nil {
		return c, err
	}
	if err := checkSeparator(line, rest); err != nil { // refuses words that only invisible characters separate
		return c, err
	}

	c.name = first.Text
	c.after = rest
	c.Verb, err = find(first.Text)
	if err != nil {
		// The arguments of an unknown command may be text that contains a ';'. So its end is certain only if it has no arguments.
		c.rawArgs = rest
		if strings.HasPrefix(rest, ";") {
			c.ends(rest) // records the commands that follow
		}
		return c, err
	}

	c.traced = c.Verb.Name == traceVerb && isTracedCommand(rest)
	if c.traced {
		return c, nil
	}

	err = c.read(rest) // splits the arguments, options and tail (arguments.go)
	if err == nil {
		c.pluralForList()
	}
	return c, err
}

// pluralForList turns `node ls` into `nodes`, and likewise for every command whose plural is the command that lists its objects.
func (c *Command) pluralForList() {
	if len(c.Args) != 1 || len(c.options) > 0 {
		return
	}
	arg := c.Args[0]
	asksForList := !arg.Quoted && (arg.Text == "ls" || arg.Text == "list")
	if !asksForList {
		return
	}

	plural := c.Verb.Name + "s"
	if found := matching(plural); len(found) == 1 && found[0].Name == plural {
		c.Verb = found[0]
		c.Args = nil
		c.forms = format.Map(c.Verb.Forms, parseForm)
	}
}

// ends reports whether the command ends at the start of rest, and records the comment or the commands that follow.
func (c *Command) ends(rest string) bool {
	rest = strings.TrimLeft(rest, Spaces)
	if rest != "" && rest[0] == ';' {
		c.next = rest[1:]
		c.more = true
	} else {
		c.Comment = rest
	}
	return endsCommand(rest)
}

// endsCommand reports whether s, which does not begin with a space, holds no further word of the command.
func endsCommand(s string) bool { return s == "" || s[0] == ';' || s[0] == '#' }

// endsWord reports whether a word can end just before s.
func endsWord(s string) bool { return s == "" || strings.ContainsAny(FirstRune(s), Spaces+";") }

// pastedPrompt matches a prompt, of this shell or another, that was copied together with a command. Examples are "dmalloc> ",
// "dmalloc[2]> ", "$ " and "> ".
var pastedPrompt = regexp.MustCompile(`^(dmalloc( ?\[?n?[0-9]+!?\]?)?( begun)?>|[$>])([ \t\x{a0}]+|$)`)

// Spaces are the characters that separate words. All but the first two come from pasted text.
const Spaces = " \t\r\v\f\u0085\u00a0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a\u200b\u2028\u2029\u202f\u205f\u2060\u3000\ufeff"

// wordBegins reports whether a word can begin at index at of s.
func wordBegins(s string, at int) bool {
	r, n := utf8.DecodeLastRuneInString(s[:at])
	return n == 0 || r == ';' || strings.ContainsRune(Spaces, r)
}

// curlyQuotes maps each typographic opening quote to the quotes that close it in various languages.
var curlyQuotes = map[rune]string{'“': `”“"`, '”': `”"`, '„': `“”"`, '«': "»", '»': "«", '‘': "’", '‚': "‘’"}

// nextWord cuts a word off a string that does not begin with a space. A word that begins with a quote ends with the same quote;
// inside double quotes \" and \\ stand for " and \. An opening quote that is never closed is an error, but a quote inside a word is
// an ordinary character.
func nextWord(s string) (Word, string, error) {
	first, open := utf8.DecodeRuneInString(s) // open is the length in bytes of the opening quote, if first is one
	closers := curlyQuotes[first]
	if first != '"' && first != '\'' && closers == "" {
		end := strings.IndexAny(s, Spaces+";")
		if end < 0 {
			end = len(s)
		}
		return Word{Text: normalizeDashes(s[:end])}, s[end:], nil
	}

	end := closingQuote(s)
	if closers != "" { // a typographic quote, inside which nothing is escaped
		end = open + strings.IndexAny(s[open:], closers)
	}
	if end < open { // either search has returned -1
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

// FirstRune returns the first character of s, or "".
func FirstRune(s string) string {
	_, n := utf8.DecodeRuneInString(s)
	return s[:n]
}

// dashes are the characters that word processors substitute for - and --.
const dashes = "‐‑‒–—―−"

// normalizeDashes replaces leading typographic dashes with - before a digit, and with -- before anything else.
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

// closingQuote returns the index of the quote that closes the one at the start of s, or -1.
func closingQuote(s string) int {
	for i := 1; i < len(s); i++ {
		switch {
		case s[i] == s[0]:
			return i
		case s[i] == '\\' && s[0] == '"':
			i++ // skip the escaped character
		}
	}
	return -1
}

// Split splits the argument of -c into commands, at newlines and at each ';' outside quotes. A quote opens only at the start of a
// word, and only if it is closed on the same line, so "it's" needs no escaping. A \r before a newline is dropped, as is one at the
// end, where a Unix shell may have removed the newline.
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

// IsNumber reports whether the word is meant as a number, valid or not. Such a word is not a file name.
func (w Word) IsNumber() bool {
	s := w.Text
	if w.Quoted || s == "" || !strings.ContainsRune("0123456789+-.", rune(s[0])) {
		return false
	}

	// It may be a size such as 4k, a floating-point number, or an integer in any base. A number that is out of range counts too.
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

// ParseSize parses a size that must not be zero. action names the operation in the error, such as "a read".
func ParseSize(w, action string) (uint64, error) {
	n, err := message.ParseSize(w)
	if err == nil && n == 0 {
		return 0, message.Errorf(message.InvalidArgument, "%s of 0 bytes is not allowed; the minimum is 1 byte", action)
	}
	return n, err
}

// ParseAddress parses an address: hexadecimal with 0x, decimal, `_` for the last one printed, or a name, each with an optional
// offset +N. The offset from a name or `_` must stay within its allocation. Every command that accesses memory parses its addresses here.
func (s *Shell) ParseAddress(c *Call, w Word) (message.Addr, error) {
	base, offset, err := s.parseBaseAndOffset(c, w)
	if err != nil {
		return 0, err
	}
	if word, _, _ := strings.Cut(w.Text, "+"); message.IsName(word) || word == "_" {
		// The command's context remembers the allocation that the word has resolved to.
		if err := byname.From(c.Ctx).CheckOffset(base, offset); err != nil {
			return 0, err
		}
	}
	return base + message.Addr(offset), nil
}

// ParseUnnamedAddress is ParseAddress for a word without a name, before its command has started. If the word is `_`, the request
// must go through the handle that it returns.
func (s *Shell) ParseUnnamedAddress(w Word) (a message.Addr, h message.Handle, err error) {
	c := &Call{Ctx: byname.Begin(context.Background())}
	a, err = s.ParseAddress(c, w)
	if !byname.From(c.Ctx).Empty() {
		h = s.last
	}
	return a, h, err
}

// ParsePosition is ParseAddress for an address that is not accessed, such as the start of a listing. Its offset is not limited.
func (s *Shell) ParsePosition(c *Call, w Word) (message.Addr, error) {
	base, offset, err := s.parseBaseAndOffset(c, w)
	return base + message.Addr(offset), err
}

// parseBaseAndOffset parses the two parts of an address. Their sum does not overflow.
func (s *Shell) parseBaseAndOffset(c *Call, w Word) (message.Addr, uint64, error) {
	base, offset, plus := strings.Cut(w.Text, "+")
	a, err := message.ParseAddr(base)
	switch {
	case base == "_" && !w.Quoted:
		a, err = s.resolveLastAddress(c)
	case err != nil && message.IsName(base):
		a, err = s.resolveName(c, base)
	}
	if err != nil {
		return 0, 0, err
	}

	if !plus {
		return a, 0, nil
	}
	n, err := message.ParseSize(offset)
	if err != nil {
		return 0, 0, message.Errorf(message.InvalidArgument, "invalid offset %s: expected a number of bytes, such as 16, 4k or 0x10", message.Quote(offset))
	}
	if overflows := uint64(a)+n < n; overflows {
		return 0, 0, message.Errorf(message.InvalidArgument, "%s is beyond the end of the address space", message.Quote(w.Text))
	}
	return a, n, nil
}

// ParseCompany parses a company number.
func ParseCompany(w string) (message.CompanyID, error) {
	n, err := message.ParseNumber(w)
	if err != nil || n > message.MaxCompany {
		return 0, message.Errorf(message.InvalidArgument, "invalid company number %s; run `companies` to list the companies", message.Quote(w))
	}
	return message.CompanyID(n), nil
}

// ParseCount parses a positive count.
func ParseCount(w string) (int, error) {
	n, err := message.ParseNumber(w)
	if err != nil || n == 0 || n > math.MaxInt32 {
		return 0, message.Errorf(message.InvalidArgument, "invalid count %s: expected a positive integer", message.Quote(w))
	}
	return int(n), nil
}

// QuoteWord quotes s if that is necessary to type it as one word.
func QuoteWord(s string) string {
	hasSpecial := strings.ContainsAny(s, Spaces+`;"'*`)
	looksLikeSyntax := strings.HasPrefix(s, "#") || strings.HasPrefix(normalizeDashes(s), "-")
	if s == "" || hasSpecial || looksLikeSyntax {
		return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"`
	}
	return s
}

const quotesNote = "note: the quotes were written as part of the data; omit them to write only the text"

// NoteQuotes returns a note for a user who has quoted the DATA of a write, which is taken verbatim, quotes included. There is a note
// if data is one quoted word and the size bytes that are written include the opening quote. Otherwise it returns "".
func NoteQuotes(data string, size int) string {
	text := strings.TrimLeft(data, Spaces)
	w, rest, err := nextWord(text)
	oneQuotedWord := err == nil && w.Quoted && endsCommand(strings.TrimLeft(rest, Spaces))
	leadingSpaces := len(data) - len(text)
	if oneQuotedWord && size > leadingSpaces {
		return quotesNote
	}
	return ""
}

// ParsePosition parses a zero-based position in a document: 2 or @2.
func ParsePosition(w string) (int, bool) {
	n, err := strconv.ParseUint(strings.TrimPrefix(w, "@"), 10, 31) // 31 bits fit into any int
	return int(n), err == nil
}
