package repl

import (
	"slices"
	"sort"
	"strings"
	"sync"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// This file parses the forms of commands, and matches arguments against them. A form is a usage without the command's name, such as
// "SIZE as LABEL [--acks majority|all]". That one has four tokens:
//
//	SIZE, LABEL            placeholders, in capitals, which stand for the user's values
//	as                     a literal word, in lower case
//	[--acks majority|all]  an option with its value; the brackets make it optional
//
// Verb describes the whole syntax. The end of the file finds a command by its name.

// token is one part of a form.
type token struct {
	source   string // as the form has it: [--for DURATION]
	text     string // without brackets, dots or value: ADDRESS, on|off, net, --for
	value    string // what an option takes, such as DURATION; "" if it takes nothing
	optional bool   // it is in [brackets]
	many     bool   // it ends in three dots, as NODE..., and takes one or more arguments; only options can follow
}

// formTokens and parsedForms cache the results of tokens and parseForm, by the text of the form. The forms are a fixed set, and
// each line of a script consults many of them.
var formTokens, parsedForms sync.Map

// cached returns parse(text), which the caller must not modify.
func cached[T any](cache *sync.Map, text string, parse func(string) T) T {
	x, ok := cache.Load(text)
	if !ok {
		x, _ = cache.LoadOrStore(text, parse(text))
	}
	return x.(T)
}

// tokens splits a form. An option and its value are one token.
func tokens(form string) []token { return cached(&formTokens, form, splitForm) }

func splitForm(form string) (out []token) {
	fields := strings.Fields(form)
	for i := 0; i < len(fields); i++ {
		source := fields[i]
		// An option takes the next field as its value, unless its bracket is closed or that field begins another token.
		unclosedOption := strings.HasPrefix(strings.TrimPrefix(source, "["), "--") && !strings.HasSuffix(source, "]")
		valueFollows := i+1 < len(fields) && fields[i+1][0] != '[' && fields[i+1][0] != '-'
		if unclosedOption && valueFollows {
			i++
			source += " " + fields[i]
		}

		bare := strings.Trim(source, "[]")
		name, value, _ := strings.Cut(bare, " ")
		text := strings.TrimSuffix(name, "...")
		out = append(out, token{
			source:   source,
			text:     text,
			value:    value,
			optional: bare != source,
			many:     text != name,
		})
	}
	return out
}

func (t token) isOption() bool { return strings.HasPrefix(t.text, "--") }

// isTail reports whether the token takes the rest of the line.
func (t token) isTail() bool {
	return t.text == "DATA" || t.text == "QUERY" || t.text == "TEXT" || t.text == "LINE"
}

// words returns the literal words that the token accepts, such as net, or on and off. It returns nil for a placeholder.
func (t token) words() []string {
	if t.text != strings.ToLower(t.text) {
		return nil
	}
	return strings.Split(t.text, "|")
}

// rejects reports whether the token is a single literal word, and w differs from it. A choice such as on|off rejects nothing, because
// the command can report a wrong value more precisely.
func (t token) rejects(w Word) bool {
	words := t.words()
	return len(words) == 1 && w.Text != words[0]
}

// optionSet returns the options that a placeholder stands for, in commands that have too many to list in a form. It returns nil
// for any other token.
func (t token) optionSet() []token {
	return optionSets[t.text]
}

// looksLike reports whether a word has the shape of a kind of value. It is false for kinds that have no distinctive shape.
func looksLike(kind string, w Word) (ok bool) {
	switch kind {
	case "SIZE", "COUNT", "NUMBER", "VERSION":
		return w.IsNumber()
	case "AT":
		_, ok = ParsePosition(w.Text)
	case "DURATION":
		_, err := message.ParseDuration(w.Text)
		ok = err == nil
	case "URL":
		ok = strings.Contains(w.Text, "://")
	default: // a choice such as on|off matches each of its words
		ok = strings.Contains(kind, "|") && slices.Contains(strings.Split(kind, "|"), w.Text)
	}
	return ok
}

// form is one way to call a command, parsed.
type form struct {
	text    string
	words   []token // the positional arguments, in order; a tail is the last
	options []token
}

func parseForm(text string) form { return cached(&parsedForms, text, newForm) }

func newForm(text string) form {
	f := form{text: text}
	for _, t := range tokens(text) {
		switch set := t.optionSet(); {
		case set != nil:
			f.options = append(f.options, set...)
		case t.isOption():
			f.options = append(f.options, t)
		default:
			f.words = append(f.words, t)
		}
	}
	return f
}

func (f form) hasTail() bool { return len(f.words) > 0 && f.words[len(f.words)-1].isTail() }

// at returns the token for the positional argument i, or false if the form takes fewer arguments.
func (f form) at(i int) (token, bool) {
	switch n := len(f.words); {
	case i < n:
		return f.words[i], true
	case n > 0 && f.words[n-1].many:
		return f.words[n-1], true
	}
	return token{}, false
}

// takes counts how many of the leading arguments fit the form. It stops at a tail. If all of the form's tokens are filled, the
// result is their number, even if more arguments follow.
func (f form) takes(args []Word) int {
	for i, t := range f.words {
		switch {
		case i == len(args) || t.isTail() || t.rejects(args[i]):
			return i
		case t.text == "SIZE" && f.hasTail() && !args[i].IsNumber(): // tells `w ADDRESS SIZE DATA` from `w ADDRESS FILE`
			return i
		case t.many:
			return len(args)
		}
	}
	return len(f.words)
}

// next returns the token that follows args. It returns false if args do not fit the form, or already complete it.
func (f form) next(args []Word) (token, bool) {
	if f.takes(args) < len(args) {
		return token{}, false
	}
	return f.at(len(args))
}

// expects returns the token that the word w would fill if it followed args. That is usually the next token. The exception is an
// optional token before a required one, as in [AT] JSON: if w does not look like a value of the optional token, it fills the other.
func (f form) expects(args []Word, w Word) (token, bool) {
	t, ok := f.next(args)
	after, more := f.at(len(args) + 1)
	skippable := ok && t.optional && more && !after.optional
	if !skippable {
		return t, ok
	}
	if !w.Quoted && (w.IsNumber() || looksLike(t.text, w)) {
		return t, true
	}
	return after, true
}

// accepts reports whether the positional arguments fill the form. tail says whether the command has a tail, which must agree with
// the form.
func (f form) accepts(args []Word, tail bool) bool {
	required := 0
	for _, t := range f.words {
		if !t.optional && !t.isTail() {
			required++
		}
	}
	return tail == f.hasTail() && len(args) >= required && f.takes(args) == len(args)
}

// fitting returns the forms of the subcommand that the first argument names, or else the forms without a subcommand. Without
// arguments it returns all forms. It returns nil if the first argument can only be a subcommand, but is not one.
func (v *Verb) fitting(args []Word) []string {
	if len(args) == 0 {
		return v.Forms
	}

	var named, free []string // the forms of the subcommand args[0], and those without any subcommand
	for _, form := range v.Forms {
		switch SubcommandOf(form) {
		case "":
			free = append(free, form)
		case args[0].Text:
			named = append(named, form)
		}
	}

	if named != nil {
		return named
	}
	if len(v.Forms) > 1 && slices.Equal(free, []string{""}) {
		return nil // the only form without a subcommand takes no arguments, so args[0] is an unknown subcommand
	}
	return free
}

// SubcommandOf returns the literal word that a form begins with, or "" if it begins with a placeholder or a choice.
func SubcommandOf(form string) string {
	ts := tokens(form)
	if len(ts) == 0 {
		return ""
	}
	if words := ts[0].words(); len(words) == 1 && !ts[0].isOption() {
		return words[0]
	}
	return ""
}

// Usage returns an error that is followed by the relevant forms and the descriptions of their placeholders.
func (c *Command) Usage(format string, args ...any) error {
	e := message.Errorf(message.InvalidArgument, format, args...)
	forms := c.Verb.fitting(c.Args)
	if len(forms) == 0 {
		forms = c.Verb.Forms
	}
	e.Text += "\nusage: " + strings.Join(c.Verb.usages(forms), "\n  or ")
	for _, line := range c.Verb.describeValues(forms) {
		e.Text += "\n  " + line
	}
	return e
}

// usages prefixes each form with the command's name.
func (v *Verb) usages(forms []string) []string {
	out := make([]string, len(forms))
	for i, f := range forms {
		out[i] = strings.TrimSpace(v.Name + " " + f)
	}
	return out
}

// describeValues explains the tokens of some of the command's forms, each once.
func (v *Verb) describeValues(forms []string) []string {
	return format.Map(valueNames(forms), func(name string) string { return name + ": " + v.meaningOf(name) })
}

// meaningOf describes a token as this command uses it. The map values (verbs.go) has the descriptions.
func (v *Verb) meaningOf(name string) string {
	if own, ok := values[v.Name+" "+name]; ok {
		return own
	}
	return values[name]
}

// valueNames lists the tokens of forms that values describes, each once.
func valueNames(forms []string) (names []string) {
	for _, f := range forms {
		for _, t := range tokens(f) {
			for _, name := range []string{t.text, t.value} {
				if values[name] != "" && !slices.Contains(names, name) {
					names = append(names, name)
				}
			}
		}
	}
	return names
}

// subcommandNames lists the literal words that the command's forms begin with, each once.
func (v *Verb) subcommandNames() (names []string) {
	for _, form := range v.Forms {
		if own := SubcommandOf(form); own != "" && !slices.Contains(names, own) {
			names = append(names, own)
		}
	}
	return names
}

// verbTable caches the result of verbs(). It is filled on first use, because the features must register first, and because an
// initializer would be a cycle: commands look up other commands.
var verbTable struct {
	once sync.Once
	all  []Verb
}

// matching returns the command that has this name or alias, or else all commands that the name abbreviates.
func matching(name string) (found []*Verb) {
	verbTable.once.Do(func() { verbTable.all = verbs() })
	for i := range verbTable.all {
		v := &verbTable.all[i]
		if v.isNamed(name) {
			return []*Verb{v}
		}
		abbreviates := name != "" && strings.HasPrefix(v.Name, name)
		if abbreviates && len(v.Name) > 1 && !v.NoAbbreviation {
			found = append(found, v)
		}
	}
	return found
}

// find returns the command with this name or alias, or the only one that name abbreviates.
func find(name string) (*Verb, error) {
	switch found := matching(name); len(found) {
	case 0:
		return nil, unknown(name, verbTable.all)
	case 1:
		return found[0], nil
	default:
		return nil, ambiguous(name, found)
	}
}

// ambiguous is the error for an abbreviation of several commands.
func ambiguous(name string, found []*Verb) error {
	names := format.Map(found, func(v *Verb) string { return v.Name })
	sort.Strings(names)
	return message.Errorf(message.InvalidArgument, "%s is ambiguous: it could be %s; type more letters", message.Quote(name), strings.Join(names, ", "))
}
