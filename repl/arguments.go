package repl

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// This file is the only place that separates options from other arguments. The forms of the verb drive it: read splits
// the line, and check matches the result against them. A command then finds its positional arguments in args, as many
// as one of its forms allows, and asks flag and option for the rest.

// option is an option as it was typed.
type option struct {
	name     string // with its dashes
	value    word
	hasValue bool
}

// yesOption is accepted by every form of a command that has it in one form, so that scripts can pass it without
// knowing which forms ask a question.
const yesOption = "--yes"

// flag reports whether an option was given.
func (c *command) flag(name string) bool {
	_, given := c.option(name)
	return given
}

// option returns the value of an option, and whether the option was given.
func (c *command) option(name string) (word, bool) {
	for _, o := range c.options {
		if o.name == name {
			return o.value, true
		}
	}
	return word{}, false
}

// read splits what follows the command's name into arguments, options and a tail, up to the end of the command. It
// fails only on bad quoting and invisible separators. It accepts incomplete commands, because completion and hints need those.
func (c *command) read(line string) (err error) {
	c.forms = format.Map(c.verb.forms, parseForm)
	for rest := line; ; {
		if err := checkSeparator(line, rest); err != nil {
			return err
		}
		rest = strings.TrimLeft(rest, zeroWidth) // or it would count as the one space before a tail
		coming := strings.TrimLeft(rest, blanks)
		next := peek(coming)
		if c.tailBegins(next) {
			c.has = true
			if rest != "" && rest[0] != ';' {
				_, n := utf8.DecodeRuneInString(rest) // exactly one space separates the tail
				c.tail, c.words = rest[n:], line
				return nil
			}
		}
		if c.words = line[:len(line)-len(rest)]; c.ends(rest) {
			return nil
		}
		if next.isOption() {
			rest, err = c.readOption(coming)
		} else {
			rest, err = c.readArgument(coming, next)
		}
		if err != nil {
			return err
		}
	}
}

// peek returns the word that s begins with; it is empty at the end of a command, and where quoting is bad.
func peek(s string) word {
	if endsCommand(s) {
		return word{}
	}
	w, _, _ := nextWord(s)
	return w
}

func (w word) isOption() bool { return !w.quoted && strings.HasPrefix(w.text, "--") }

// tailBegins reports whether the rest of the line, which begins with next, is text to be taken verbatim.
func (c *command) tailBegins(next word) (begins bool) {
	for _, f := range c.forms {
		t, ok := f.expects(c.args, next)
		switch {
		case !ok || !f.hasTail():
		case !t.isTail() || next.isOption() && len(f.options) > 0:
			return false
		default:
			begins = true
		}
	}
	return begins
}

// readArgument reads one positional argument from the start of s.
func (c *command) readArgument(s string, next word) (rest string, err error) {
	mayBeJSON, mayBeKey := false, false
	for _, f := range c.forms {
		if t, ok := f.expects(c.args, next); ok {
			mayBeJSON, mayBeKey = mayBeJSON || t.text == "JSON" || t.text == "TYPE", mayBeKey || t.text == "KEY"
		}
	}
	var w word
	switch {
	case mayBeJSON && mayBeKey:
		w, rest, err = nextKeyOrJSON(s)
	case mayBeJSON:
		w, rest = nextJSON(s)
	default:
		w, rest, err = nextWord(s)
	}
	if err == nil {
		c.args = append(c.args, w)
	}
	return rest, err
}

// readOption reads `--name`, `--name VALUE` or `--name=VALUE` from the start of s.
func (c *command) readOption(s string) (rest string, err error) {
	end := strings.IndexAny(s, blanks+";=")
	if end < 0 {
		end = len(s)
	}
	if err := checkSeparator(s, s[end:]); err != nil {
		return "", err
	}
	o := option{name: straight(s[:end])}
	t, _ := findOption(c.forms, o.name)
	rest, o.hasValue = strings.CutPrefix(s[end:], "=")
	if value := strings.TrimLeft(rest, blanks); !o.hasValue && t.value != "" && !endsCommand(value) && !peek(value).isOption() {
		rest, o.hasValue = value, true
	}
	switch {
	case !o.hasValue || endsWord(rest):
	case t.value == "JSON":
		o.value, rest = nextJSON(rest)
	default:
		o.value, rest, err = nextWord(rest)
	}
	c.options = append(c.options, o)
	return rest, err
}

// findOption looks an option up in forms.
func findOption(forms []form, name string) (token, bool) {
	for _, f := range forms {
		if i := slices.IndexFunc(f.options, func(t token) bool { return t.text == name }); i >= 0 {
			return f.options[i], true
		}
	}
	return token{}, false
}

// awaitedValue returns the token for the value that the last option still lacks.
func (c *command) awaitedValue() (name string, value token, ok bool) {
	if len(c.options) == 0 {
		return "", token{}, false
	}
	o := c.options[len(c.options)-1]
	t, _ := findOption(c.forms, o.name)
	return o.name, token{text: t.value}, t.value != "" && !o.hasValue
}

// check returns a usage error unless the command matches one of the verb's forms.
func (c *command) check() error {
	if err := c.checkOptions(); err != nil {
		return err
	}
	c.joinSizes()
	matches := slices.DeleteFunc(c.candidates(), func(f form) bool { return !f.accepts(c.args, c.has) })
	if len(matches) == 0 {
		return c.argumentMismatch()
	}
	if !slices.ContainsFunc(matches, c.optionsFit) {
		return c.optionMismatch(matches)
	}
	return c.checkFiles(matches)
}

// checkOptions refuses options that are wrong in every form.
func (c *command) checkOptions() error {
	seen := map[string]bool{}
	for _, o := range c.options {
		t, known := findOption(c.forms, o.name)
		switch {
		case !known:
			return c.usage("%s has no option %s", c.verb.name, message.Quote(o.name))
		case t.value == "" && o.hasValue:
			return c.usage("%s does not take a value", o.name)
		case t.value != "" && !o.hasValue:
			return c.usage("%s requires a value: %s %s", o.name, o.name, t.value)
		case t.value != "" && seen[o.name]:
			return c.usage("%s was given twice", o.name)
		}
		seen[o.name] = true
	}
	return nil
}

// candidates returns the forms that the first argument selects.
func (c *command) candidates() []form { return format.Map(c.verb.fitting(c.args), parseForm) }

// optionsFit reports whether a form has all options that were given, and all that it requires were given.
func (c *command) optionsFit(f form) bool {
	_, foreign := c.foreignOption([]form{f})
	_, missing := c.missingOption(f)
	return !foreign && !missing
}

// foreignOption returns the first given option that none of the forms has.
func (c *command) foreignOption(forms []form) (string, bool) {
	for _, o := range c.options {
		if _, known := findOption(forms, o.name); !known && o.name != yesOption {
			return o.name, true
		}
	}
	return "", false
}

// missingOption returns the first option that the form requires and that was not given.
func (c *command) missingOption(f form) (token, bool) {
	for _, t := range f.options {
		if !t.optional && !c.flag(t.text) {
			return t, true
		}
	}
	return token{}, false
}

// joinSizes makes one word of a size that was copied from an answer, as in `m 4 KiB`.
func (c *command) joinSizes() {
	for _, f := range c.candidates() {
		at := slices.IndexFunc(f.words, func(t token) bool { return t.text == "SIZE" })
		if at < 0 || len(c.args) < at+2 || !c.args[at].isNumber() || c.args[at+1].quoted {
			continue
		}
		both := word{text: c.args[at].text + " " + c.args[at+1].text}
		if _, err := message.ParseSize(both.text); err == nil {
			c.args = slices.Concat(c.args[:at], []word{both}, c.args[at+2:])
		}
	}
}

// fullName is the command's name with its subcommand, if it has one.
func (c *command) fullName() string {
	if forms := c.verb.fitting(c.args); len(c.args) > 0 && len(forms) > 0 && ownWord(forms[0]) != "" {
		return c.verb.name + " " + c.args[0].text
	}
	return c.verb.name
}

// optionMismatch explains why the options fit none of the forms that match the other arguments.
func (c *command) optionMismatch(matches []form) error {
	if name, foreign := c.foreignOption(c.candidates()); foreign {
		return c.usage("%s does not take %s", c.fullName(), name)
	}
	if name, foreign := c.foreignOption(matches); foreign {
		return c.usage("`%s %s` does not take %s", c.verb.name, matches[0].text, name)
	}
	if t, missing := c.missingOption(matches[0]); missing {
		return c.usage("%s requires %s", c.fullName(), t.source)
	}
	return c.usage("%s cannot be used together", strings.Join(format.Map(c.options, func(o option) string { return o.name }), " and "))
}

// argumentMismatch names the first argument that no form takes, or else the one that is missing.
func (c *command) argumentMismatch() error {
	forms, name := c.candidates(), c.fullName()
	if len(forms) == 0 && len(c.verb.subcommandNames()) > 2 { // the full usage would scroll the error off the screen
		advice := cmp.Or(c.slip(), "; expected one of "+strings.Join(c.verb.subcommandNames(), ", "))
		return message.Errorf(message.InvalidArgument, "%[1]s has no subcommand %[2]s (see `h %[1]s`)%[3]s", name, message.Quote(c.args[0].text), advice)
	}
	if len(forms) == 0 {
		return c.usage("%s does not take %s%s", name, message.Quote(c.args[0].text), c.slip())
	}
	taken := 0
	var missing []string
	for _, f := range forms {
		n := f.takes(c.args)
		taken = max(taken, n)
		required := slices.DeleteFunc(slices.Clone(f.words), func(t token) bool { return t.optional })
		if n == len(c.args) && n < len(required) {
			if text := strings.ReplaceAll(required[n].text, "|", " or "); !slices.Contains(missing, text) {
				missing = append(missing, text)
			}
		}
	}
	switch {
	case taken == len(c.args) && len(missing) > 0:
		return c.usage("%s requires %s", name, strings.Join(missing, " or "))
	case taken == len(c.args):
		return c.usage("missing argument for %s", name)
	case taken == 0:
		return c.usage("%s takes no arguments%s", name, c.optionHint(forms, c.args[0]))
	}
	extra := c.args[taken]
	return c.usage("%s does not take %s after %s%s%s", name, message.Quote(extra.text), message.Quote(c.args[taken-1].text), c.sized(), c.optionHint(forms, extra))
}

// optionHint suggests the option whose value a surplus argument looks like; "" if there is none.
func (c *command) optionHint(forms []form, extra word) string {
	for _, f := range forms {
		for _, t := range f.options {
			if looks := looksLike(t.value, extra); looks && !c.flag(t.text) {
				return "; to pass it as an option, write " + t.text + " " + quoted(extra.text)
			}
		}
	}
	return ""
}
