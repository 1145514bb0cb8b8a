package repl

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// passage is a sentence of the help, with the subject under which `h` prints it.
type passage struct {
	Subject string `json:"subject"`
	Text    string `json:"text"`
	lesson  bool   // the text is a lesson's title, and the subject is also the command that starts the lesson
}

// command returns what to type for more. For a lesson that is not `h`, which would give away the answers.
func (p passage) command() string {
	if p.lesson {
		return p.Subject
	}
	return "h " + p.Subject
}

var sentenceEnd = regexp.MustCompile(`(\S\.) `)

// passages returns the sentences of the help. Definitions and summaries come before details, which ranks the results of a search.
func passages() (all []passage) {
	add := func(subject string, texts ...string) {
		for line := range strings.Lines(sentenceEnd.ReplaceAllString(strings.Join(texts, "\n"), "$1\n")) {
			all = append(all, passage{Subject: subject, Text: strings.TrimSpace(line)})
		}
	}

	for _, t := range slices.Concat(terms, groups) {
		add(t.name, t.text)
	}
	all = append(all, lessonTitles()...)
	for _, v := range verbs() {
		add(v.Name, v.Does)
		add(v.Name, v.Each...)
	}
	for _, e := range message.Explanations() {
		add(e.Code, e.Means)
	}
	for _, v := range verbs() {
		add(v.Name, v.More)
	}
	return all
}

// searchWords splits text into lower-case words of letters and digits.
func searchWords(text string) []string {
	isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	return strings.FieldsFunc(strings.ToLower(text), isSeparator)
}

// stem removes a common English ending, so that "voting" finds "votes".
func stem(word string) string {
	const shortest = 3
	for _, ending := range []string{"ment", "ions", "ion", "ing", "ed", "es", "e", "s"} {
		if rest, ok := strings.CutSuffix(word, ending); ok && len(rest) >= shortest {
			return rest
		}
	}
	return word
}

// searchHelp returns, for each subject, the first sentence that has all the words of a query.
func searchHelp(query string) (found []passage) {
	wanted := format.Map(searchWords(query), stem)
	seen := map[string]bool{}
	for _, p := range passages() {
		has := format.Map(searchWords(p.Text), stem)
		lacks := func(word string) bool { return !slices.Contains(has, word) }
		if len(wanted) > 0 && !seen[p.Subject] && !slices.ContainsFunc(wanted, lacks) {
			seen[p.Subject] = true
			found = append(found, p)
		}
	}
	return found
}

// helpUnknown is `h` for a subject that has no page. It names the command that the subject stands for, or else searches the help, or
// else corrects the spelling.
func helpUnknown(subject string, width int) (Result, error) {
	names := helpSubjects()
	for _, v := range verbs() {
		names = append(names, v.Aliases...)
	}
	for _, t := range allTopics() {
		names = append(names, t.synonyms...)
	}

	// The subject may be a subcommand without its command, or a command of another shell.
	lower := strings.ToLower(subject)
	near := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasSuffix(name, " "+lower) })
	if len(near) == 0 {
		near = equivalentCommands(lower)
	}

	if len(near) == 0 {
		if found := searchHelp(subject); len(found) > 0 {
			return searchResult(subject, found, width), nil
		}
		// The search found nothing, so look for a typo, also among the words of the help text.
		for _, p := range passages() {
			names = append(names, searchWords(p.Text)...)
		}
		if name := Nearest(lower, names); name != "" {
			near = []string{name}
		}
	}

	advice := "`h` lists the commands, `h topics` the topics and `h errors` the error codes"
	if len(near) > 0 {
		commands := format.Map(near, func(name string) string { return "`h " + name + "`" })
		advice = "did you mean " + strings.Join(commands, " or ") + "?"
	}
	return Result{}, message.Errorf(message.InvalidArgument, "no help for %s; %s", message.Quote(subject), advice)
}

// searchResult quotes the best matches, and only names the others, so that the text fits a screen.
func searchResult(query string, found []passage, width int) Result {
	const maxQuoted = 5
	r := Result{
		Fields:  []Field{{"matches", found}},
		Columns: []string{"subject", "text"},
		Rows:    format.Map(found, func(p passage) []string { return []string{p.Subject, p.Text} }),
	}

	best := found[:min(len(found), maxQuoted)]
	quoted := format.Map(best, func(p passage) []string { return []string{p.command(), p.Text} })
	r.Text = "Help that mentions " + message.Quote(query) + ":\n" + twoColumns(quoted, width)

	others := format.Map(found[len(best):], passage.command)
	if len(others) > 0 {
		r.Text += tty.Fold("See also: "+codes(others)+"\n", width)
	}
	return r
}
