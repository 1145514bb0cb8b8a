package repl

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// This file is the only place that separates options from other arguments. It works in two steps, and the forms of the verb guide
// both. Command.read splits the line, and Command.check matches the result against the forms. A command's function then finds its
// positional arguments in Args, as many as one of its forms allows, and gets its options from Flag and Option.

// option is an option as it was typed.
type option struct {
	name     string // with its dashes
	value    Word
	hasValue bool
}

// yesOption is accepted by every form of a command that has it in one form, so that scripts can pass it without
// knowing which forms ask a question.
const yesOption = "--yes"

// Flag reports whether an option was given.
func (c *Command) Flag(name string) bool {
	_, given := c.Option(name)
	return given
}

// Option returns the value of an option, and whether the option was given.
func (c *Command) Option(name string) (Word, bool) {
	for _, o := range c.options {
		if o.name == name {
			return o.value, true
		}
	}
	return Word{}, false
}

// read splits what follows the command's name into arguments, options and a tail, up to the end of the command. It
// fails only on bad quoting and invisible separators. It accepts incomplete commands, because completion and hints need those.
func (c *Command) read(line string) (err error) {
	c.forms = format.Map(c.Verb.Forms, parseForm)

	// Each pass reads one argument or option. rest is the unread part of the line, coming is rest without its leading spaces, and
	// next is the first word of coming.
	for rest := line; ; {
		if err := checkSeparator(line, rest); err != nil {
			return err
		}
		rest = strings.TrimLeft(rest, zeroWidth) // otherwise it would count as the one space before a tail
		coming := strings.TrimLeft(rest, Spaces)
		next := peek(coming)

		if c.tailBegins(next) {
			c.HasTail = true
			// If the line ends or a ';' follows without a space, the tail is empty, and the command ends in the usual way below.
			if rest != "" && rest[0] != ';' {
				_, n := utf8.DecodeRuneInString(rest) // exactly one space separates the tail
				c.Tail = rest[n:]
				c.rawArgs = line
				c.endOn() // the tail of `on` is the exception: it may end at a ';'
				return nil
			}
		}

		c.rawArgs = line[:len(line)-len(rest)]
		if c.ends(rest) {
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
func peek(s string) Word {
	if endsCommand(s) {
		return Word{}
	}
	w, _, _ := nextWord(s)
	return w
}

func (w Word) isOption() bool { return !w.Quoted && strings.HasPrefix(w.Text, "--") }

// tailBegins reports whether the rest of the line, which begins with next, is a tail. Only the forms that have a tail and fit the
// arguments so far have a say, and all of them must have reached their tail. In a form with options, a word that begins with -- is
// still an option.
func (c *Command) tailBegins(next Word) (begins bool) {
	for _, f := range c.forms {
		t, ok := f.expects(c.Args, next)
		if !ok || !f.hasTail() {
			continue
		}

		mayBeOption := next.isOption() && len(f.options) > 0
		if !t.isTail() || mayBeOption {
			return false
		}
		begins = true
	}
	return begins
}

// readArgument reads one positional argument from the start of s. next is the first word of s. JSON may contain spaces and quotes,
// so where the argument ends depends on what the forms expect in its place. The TYPE of a table is written as JSON too.
func (c *Command) readArgument(s string, next Word) (rest string, err error) {
	mayBeJSON, mayBeKey := false, false
	for _, f := range c.forms {
		if t, ok := f.expects(c.Args, next); ok {
			mayBeJSON = mayBeJSON || t.text == "JSON" || t.text == "TYPE"
			mayBeKey = mayBeKey || t.text == "KEY"
		}
	}

	var w Word
	switch {
	case mayBeJSON && mayBeKey:
		w, rest, err = nextKeyOrJSON(s)
	case mayBeJSON:
		w, rest = nextJSON(s)
	default:
		w, rest, err = nextWord(s)
	}
	if err == nil {
		c.Args = append(c.Args, w)
	}
	return rest, err
}

// readOption reads `--name`, `--name VALUE` or `--name=VALUE` from the start of s.
func (c *Command) readOption(s string) (rest string, err error) {
	end := strings.IndexAny(s, Spaces+";=")
	if end < 0 {
		end = len(s)
	}
	if err := checkSeparator(s, s[end:]); err != nil {
		return "", err
	}
	o := option{name: normalizeDashes(s[:end])}

	t, _ := findOption(c.forms, o.name) // an unknown option is read as one without a value, and checkOptions reports it
	rest, o.hasValue = strings.CutPrefix(s[end:], "=")
	if takesValue := t.value != ""; takesValue && !o.hasValue {
		// Without an equals sign, the value is the next word, unless that is another option.
		value := strings.TrimLeft(rest, Spaces)
		if !endsCommand(value) && !peek(value).isOption() {
			rest = value
			o.hasValue = true
		}
	}

	switch {
	case !o.hasValue || endsWord(rest): // there is no value, or it is empty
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

// awaitedValue reports whether the last option takes a value that has not been typed yet. If so, it returns the option's name and a
// token for the value's placeholder. Completion and hints use it.
func (c *Command) awaitedValue() (name string, value token, ok bool) {
	if len(c.options) == 0 {
		return "", token{}, false
	}
	o := c.options[len(c.options)-1]
	t, _ := findOption(c.forms, o.name)
	return o.name, token{text: t.value}, t.value != "" && !o.hasValue
}

// check returns a usage error unless the command matches one of the verb's forms.
func (c *Command) check() error {
	if err := c.checkOptions(); err != nil {
		return err
	}

	// Join the words that users write with spaces but mean as one argument: the size `4 KiB`, or the partition `n0 | n1`.
	c.joinSizes()
	c.joinGroups()

	matches := slices.DeleteFunc(c.candidates(), func(f form) bool { return !f.accepts(c.Args, c.HasTail) })
	if len(matches) == 0 {
		return c.argumentMismatch()
	}
	if !slices.ContainsFunc(matches, c.optionsFit) {
		return c.optionMismatch(matches)
	}
	return c.checkFiles(matches)
}

// checkOptions refuses options that are wrong in every form.
func (c *Command) checkOptions() error {
	seen := map[string]bool{}
	for _, o := range c.options {
		t, known := findOption(c.forms, o.name)
		switch {
		case !known:
			return c.Usage("%s has no option %s", c.Verb.Name, message.Quote(o.name))
		case t.value == "" && o.hasValue:
			return c.Usage("%s does not take a value", o.name)
		case t.value != "" && !o.hasValue:
			return c.Usage("%s requires a value: %s %s", o.name, o.name, t.value)
		case t.value != "" && seen[o.name]:
			return c.Usage("%s was given twice", o.name)
		}
		seen[o.name] = true
	}
	return nil
}

// candidates returns the forms that the first argument selects.
func (c *Command) candidates() []form { return format.Map(c.Verb.fitting(c.Args), parseForm) }

// optionsFit reports whether a form has all options that were given, and all that it requires were given.
func (c *Command) optionsFit(f form) bool {
	_, foreign := c.foreignOption([]form{f})
	_, missing := c.missingOption(f)
	return !foreign && !missing
}

// foreignOption returns the first given option that none of the forms has. --yes never counts, because it fits every form of a
// command that has it at all.
func (c *Command) foreignOption(forms []form) (string, bool) {
	for _, o := range c.options {
		if _, known := findOption(forms, o.name); !known && o.name != yesOption {
			return o.name, true
		}
	}
	return "", false
}

// missingOption returns the first option that the form requires and that was not given.
func (c *Command) missingOption(f form) (token, bool) {
	for _, t := range f.options {
		if !t.optional && !c.Flag(t.text) {
			return t, true
		}
	}
	return token{}, false
}

// joinSizes joins a size and its unit into one word, as in `m 4 KiB`. Users copy that spelling from the shell's output.
func (c *Command) joinSizes() {
	for _, f := range c.candidates() {
		at := slices.IndexFunc(f.words, func(t token) bool { return t.text == "SIZE" })
		if at < 0 || at+1 >= len(c.Args) {
			continue
		}
		number, unit := c.Args[at], c.Args[at+1]
		if !number.IsNumber() || unit.Quoted {
			continue
		}

		both := Word{Text: number.Text + " " + unit.Text}
		if _, err := message.ParseSize(both.Text); err == nil {
			c.Args = slices.Concat(c.Args[:at], []Word{both}, c.Args[at+2:])
		}
	}
}

// FullName is the command's name with its subcommand, if it has one.
func (c *Command) FullName() string {
	forms := c.Verb.fitting(c.Args)
	hasSubcommand := len(c.Args) > 0 && len(forms) > 0 && SubcommandOf(forms[0]) != ""
	if hasSubcommand {
		return c.Verb.Name + " " + c.Args[0].Text
	}
	return c.Verb.Name
}

// NextVerb returns the name of the next command on the same line, or "" if there is no valid one.
func (c *Command) NextVerb() string {
	next, err := parseNext(c.next)
	if err != nil || next.Verb == nil || next.check() != nil {
		return ""
	}
	return next.Verb.Name
}

// optionMismatch explains why the options fit none of the forms that match the other arguments.
func (c *Command) optionMismatch(matches []form) error {
	if name, foreign := c.foreignOption(c.candidates()); foreign {
		return c.Usage("%s does not take %s", c.FullName(), name)
	}
	if name, foreign := c.foreignOption(matches); foreign {
		return c.Usage("`%s %s` does not take %s", c.Verb.Name, matches[0].text, name)
	}
	if t, missing := c.missingOption(matches[0]); missing {
		return c.Usage("%s requires %s", c.FullName(), t.source)
	}
	names := format.Map(c.options, func(o option) string { return o.name })
	return c.Usage("%s cannot be used together", strings.Join(names, " and "))
}

// argumentMismatch names the first argument that no form takes, or else the one that is missing.
func (c *Command) argumentMismatch() error {
	forms := c.candidates()
	name := c.FullName()

	// No form is a candidate if the first argument should be a subcommand, but is not one.
	if len(forms) == 0 && len(c.Verb.subcommandNames()) > 2 { // the full usage would scroll the error off the screen
		advice := cmp.Or(c.suggestSubcommand(), "; expected one of "+strings.Join(c.Verb.subcommandNames(), ", "))
		return message.Errorf(message.InvalidArgument, "%[1]s has no subcommand %[2]s (see `h %[1]s`)%[3]s", name, message.Quote(c.Args[0].Text), advice)
	}
	if len(forms) == 0 {
		return c.Usage("%s does not take %s%s", name, message.Quote(c.Args[0].Text), c.suggestSubcommand())
	}

	taken := 0           // the most arguments that any form takes
	var missing []string // the next required token of each form that takes all arguments
	for _, f := range forms {
		n := f.takes(c.Args)
		taken = max(taken, n)
		required := slices.DeleteFunc(slices.Clone(f.words), func(t token) bool { return t.optional })
		if n == len(c.Args) && n < len(required) {
			if text := strings.ReplaceAll(required[n].text, "|", " or "); !slices.Contains(missing, text) {
				missing = append(missing, text)
			}
		}
	}

	// Either some form takes all the arguments and needs more, or there is an argument that no form takes.
	switch {
	case taken == len(c.Args) && len(missing) > 0:
		return c.Usage("%s requires %s", name, strings.Join(missing, " or "))
	case taken == len(c.Args):
		return c.Usage("missing argument for %s", name)
	case taken == 0:
		return c.Usage("%s takes no arguments%s", name, c.optionHint(forms, c.Args[0]))
	}

	extra := c.Args[taken]
	previous := c.Args[taken-1]
	hints := c.SizeHint() + c.optionHint(forms, extra)
	return c.Usage("%s does not take %s after %s%s", name, message.Quote(extra.Text), message.Quote(previous.Text), hints)
}

// optionHint suggests the option whose value a surplus argument looks like; "" if there is none.
func (c *Command) optionHint(forms []form, extra Word) string {
	for _, f := range forms {
		for _, t := range f.options {
			if looksLike(t.value, extra) && !c.Flag(t.text) {
				return "; to pass it as an option, write " + t.text + " " + QuoteWord(extra.Text)
			}
		}
	}
	return ""
}
