package repl

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/mattn/go-runewidth"

	"dmalloc/internal/client/api"
	"dmalloc/internal/command/listing"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// This file helps the user while a line is being typed, in two ways:
//
//   - Completion (completer.Do): Tab offers candidates for the word at the cursor.
//   - A hint (hintFor) shows, in gray, the arguments that can still follow.
//
// Both parse the line so far, and look at the forms of its command that still fit. After `kill `, for example, the next token of
// a form stands for a node. The hint shows that token, and completion offers its values, which are the nodes' numbers. Values
// that come from the cluster go through nameCache, so that Tab never waits long.

const (
	cacheTTL       = 250 * time.Millisecond // how long fetched names are reused
	lookupTimeout  = 200 * time.Millisecond // how long Tab waits for them
	MaxCompletions = 200                    // candidates that Tab offers

	maxCandidateWidth = 70 // columns; a wider candidate is not offered
)

// nameCache caches the names that completion fetches from the cluster. If a fetch fails or is slow, the previous names remain.
type nameCache struct {
	ctx  context.Context // of the shell
	heap api.Heap

	mu      sync.Mutex           // guards what follows
	names   map[string][]string  // by key, which is usually a placeholder such as COMPANY
	fetched map[string]time.Time // when each key was last fetched, successfully or not

	aliases []string // the user's aliases; completion runs on readline's goroutine, and so cannot read them from the Shell
}

// setAliases replaces the aliases that completion offers.
func (l *nameCache) setAliases(names []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.aliases = names
}

func newNameCache(ctx context.Context, heap api.Heap) *nameCache {
	return &nameCache{ctx: ctx, heap: heap, names: map[string][]string{}, fetched: map[string]time.Time{}}
}

// get returns what fetch lists. It caches the result under token.
func (l *nameCache) get(token string, fetch Lister) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.fetched[token]) < cacheTTL {
		return l.names[token]
	}

	ctx, cancel := context.WithTimeout(l.ctx, lookupTimeout)
	defer cancel()
	ctx, end := listing.Begin(ctx) // lets fetch skip the companies that are down
	defer end()
	names, err := fetch(ctx, l.heap)
	if err == nil || len(names) > 0 { // a partial result is better than an old one
		l.names[token] = names
	}
	l.fetched[token] = time.Now()
	return l.names[token]
}

// Lister fetches names for completion from the cluster. It may return some together with an error.
type Lister func(ctx context.Context, h api.Heap) ([]string, error)

// Completion is a request for the words that can stand for a placeholder.
type Completion struct {
	Command *Command // the words before the cursor
	Prefix  string   // what has been typed of this word
	token   string   // the placeholder, such as COMPANY
	cache   *nameCache
}

// Cached returns what fetch lists, or what it last listed under this key if that is recent or the cluster is slow.
func (c Completion) Cached(key string, fetch Lister) []string { return c.cache.get(key, fetch) }

// Offer returns a function for Feature.Complete that offers what fetch lists.
func Offer(fetch Lister) func(Completion) []string {
	return func(c Completion) []string { return format.Map(c.Cached(c.token, fetch), spaced) }
}

// OfferFromDirectory is Offer for names that are in the cluster's directory.
func OfferFromDirectory(names func(*message.Directory) []string) func(Completion) []string {
	return Offer(func(ctx context.Context, h api.Heap) ([]string, error) {
		d, err := h.Directory(ctx)
		if err != nil || d == nil {
			return nil, err
		}
		return names(d), nil
	})
}

// spaced appends the space that marks a candidate as a complete word.
func spaced(name string) string { return name + " " }

// ListAddresses lists the first allocations, and the names in the directory.
func ListAddresses(ctx context.Context, h api.Heap) ([]string, error) {
	table, err := h.Table(ctx, 0, MaxCompletions)
	names := format.Map(table, func(a message.Allocation) string { return a.Address.String() })
	if d, err := h.Directory(ctx); err == nil && d != nil {
		names = append(names, format.Map(d.Names, func(n message.Name) string { return n.Name })...)
	}
	return names, err
}

func nodeIDs(d *message.Directory) []string {
	return format.Map(d.Present(), func(n message.Node) string { return n.ID.String() })
}

func companyIDs(d *message.Directory) []string {
	return format.Map(d.Companies, func(c message.Company) string { return c.ID.String() })
}

// completer finds the candidates for the word at the cursor: commands, names from the cluster, literal words and files.
type completer struct {
	cache *nameCache
}

// Do implements readline.AutoCompleter. It returns the rest of each candidate, and the length of the typed prefix.
func (c *completer) Do(line []rune, pos int) ([][]rune, int) {
	if pos > len(line) {
		return nil, 0
	}
	before := lastCommand(string(line[:pos]))
	start := wordStart(before)
	prefix := before[start:]
	for _, r := range prefix {
		if runewidth.RuneWidth(r) != 1 {
			return nil, 0 // the library panics when it lays out wide characters
		}
	}

	var out [][]rune
	for _, candidate := range c.candidates(before[:start], prefix) {
		rest, ok := strings.CutPrefix(candidate, prefix)
		if !ok || runewidth.StringWidth(candidate) > maxCandidateWidth {
			continue // the library also panics if a candidate is wider than the terminal
		}
		out = append(out, []rune(rest))
		if len(out) == MaxCompletions {
			break
		}
	}
	return out, utf8.RuneCountInString(prefix)
}

// lastCommand returns the last command of a line.
func lastCommand(line string) string {
	for {
		c, _ := parseNext(line)
		if !c.more {
			return line
		}
		line = c.next
	}
}

// wordStart returns the index of the last word of s, or len(s) if s ends with a space.
func wordStart(s string) int {
	// Skip over the quoted words, because the last word may be one whose quote is still open and that contains spaces.
	for i := 0; i < len(s); i++ {
		isQuote := s[i] == '"' || s[i] == '\''
		if !isQuote || !wordBegins(s, i) {
			continue
		}
		end := closingQuote(s[i:])
		if end <= 0 {
			return i // the quote is still open, so the word extends to the end of s
		}
		i += end
	}

	if at := strings.LastIndexAny(s, Spaces); at >= 0 {
		return at + len(FirstRune(s[at:]))
	}
	return 0
}

// commandNames lists the commands and the aliases, each followed by a space.
func (c *completer) commandNames() []string {
	var names []string
	all := verbs()
	for i := range all {
		names = append(names, all[i].Name+" ")
	}

	c.cache.mu.Lock()
	defer c.cache.mu.Unlock()
	for _, a := range c.cache.aliases {
		if !slices.Contains(names, a+" ") { // an alias may have the name of a command
			names = append(names, a+" ")
		}
	}
	return names
}

// candidates lists the possible next words after before. A candidate that completes its word ends with a space.
func (c *completer) candidates(before, prefix string) []string {
	if strings.TrimLeft(before, Spaces) == "" {
		return c.commandNames()
	}

	cmd, err := parse(before)
	if err != nil || cmd.Verb == nil || cmd.HasTail {
		return nil
	}
	if cmd.Verb.Name == traceVerb && len(cmd.Args) == 0 {
		return c.afterTrace(prefix)
	}

	var out []string
	seen := map[string]bool{}
	offer := func(names ...string) {
		for _, n := range names {
			if !seen[n] {
				seen[n] = true
				out = append(out, n)
			}
		}
	}
	if _, value, ok := cmd.awaitedValue(); ok { // the last word is an option that needs its value
		return c.values(value, &cmd, prefix)
	}
	for _, f := range cmd.candidates() { // the forms that the first argument selects
		if t, ok := f.next(cmd.Args); ok {
			offer(c.values(t, &cmd, prefix)...)
		}

		// Options are offered once the user has typed a dash. They are also offered if the positional arguments are complete and the
		// form hides its options behind one placeholder (Feature.OptionSets), because the hint does not name them then.
		hasOptionSet := func(t token) bool { return t.optionSet() != nil }
		onlyOptions := len(f.words) == len(cmd.Args) && slices.ContainsFunc(tokens(f.text), hasOptionSet)
		for _, t := range f.options {
			if !cmd.Flag(t.text) && (onlyOptions || strings.HasPrefix(prefix, "-")) {
				offer(t.text + " ")
			}
		}
	}
	return out
}

// values lists what a token can stand for in a command.
func (c *completer) values(t token, cmd *Command, prefix string) []string {
	request := Completion{Command: cmd, Prefix: prefix, token: t.text, cache: c.cache}
	if slices.Contains(nodeTokens, t.text) {
		nodes := OfferFromDirectory(nodeIDs)(request)
		if prefix == "" { // 1, n1 and leader can name the same node, so an empty word lists only the numbers
			return nodes
		}
		prefixed := format.Map(nodes, func(id string) string { return "n" + id })
		return slices.Concat(nodes, prefixed, []string{spaced(leaderWord)})
	}

	switch t.text {
	case "FILE":
		return files(prefix)
	case "COMPANY":
		return OfferFromDirectory(companyIDs)(request)
	case "COMMAND", "SUBCOMMAND", "TOPIC":
		return nextHelpWords(cmd.Args)
	case "NAME": // of a setting; the name of an allocation is a LABEL
		var names []string
		for _, x := range allSettings() {
			names = append(names, spaced(x.name))
		}
		return names
	case "VALUE": // of the setting in the first argument
		return settingValues(cmd.Args[0].Text)
	case "ADDRESS":
		return c.allocationNames(prefix, true) // names and addresses
	case "LABEL":
		if cmd.Verb.Name == "name" && cmd.Args[0].Text == "rm" {
			return c.allocationNames(prefix, false) // only names
		}
		return nil // the user is choosing a new name
	}

	if words := t.words(); words != nil {
		return format.Map(words, spaced)
	}
	if complete := completers[t.text]; complete != nil {
		return complete(request)
	}
	return nil
}

// allocationNames lists the names of allocations, in sorted order starting at prefix. If withAddresses is set, it adds the addresses
// of the first allocations. It asks the cluster, because the directory lists only a limited number of names.
func (c *completer) allocationNames(prefix string, withAddresses bool) []string {
	ctx, cancel := context.WithTimeout(c.cache.ctx, lookupTimeout)
	defer cancel()
	names, _, _ := c.cache.heap.NamesFrom(ctx, prefix, MaxCompletions) // after an error, Tab just offers less

	all := format.Map(names, func(n message.Name) string { return n.Name })
	if withAddresses {
		all = append(all, c.cache.get("ADDRESS", ListAddresses)...)
	}
	sorted := slices.Sorted(slices.Values(all))
	return format.Map(slices.Compact(sorted), spaced)
}

// files lists the files that begin with prefix. It quotes them if prefix begins with a quote.
func files(prefix string) []string {
	quote := ""
	if prefix != "" && (prefix[0] == '"' || prefix[0] == '\'') {
		quote, prefix = prefix[:1], prefix[1:]
	}

	dir, base := filepath.Split(prefix)
	from := cmp.Or(dir, ".")
	entries, err := os.ReadDir(from)
	if err != nil {
		return nil
	}

	var out []string
	for _, e := range entries {
		name := e.Name()
		if !strings.HasPrefix(name, base) {
			continue
		}
		hidden := name[0] == '.' && base == ""
		needsEscaping := !format.Printable(name, false) || strings.ContainsAny(name, `"'\`)
		if hidden || needsEscaping {
			continue
		}
		if quote == "" && strings.ContainsAny(name, Spaces) {
			continue // it would need an opening quote
		}

		if e.IsDir() {
			name += "/"
		} else {
			name += quote + " "
		}
		out = append(out, quote+dir+name)
	}
	sort.Strings(out)
	return out
}

// hintFor returns the hint for a line that is being typed: the arguments that can still follow, which the terminal shows in gray.
// There is a hint only between words. If several forms fit, their hints are separated by " | ".
func hintFor(line string) string {
	line = lastCommand(line)
	if !strings.HasSuffix(line, " ") || strings.TrimSpace(line) == "" {
		return ""
	}

	cmd, err := parse(line)
	if err != nil || cmd.Verb == nil {
		return ""
	}
	// A tail takes the rest of the line, so no argument can follow it. `w` shows no hint even while its tail is empty.
	if cmd.HasTail && (cmd.Tail != "" || cmd.Verb.Name == "w") {
		return ""
	}
	if _, value, ok := cmd.awaitedValue(); ok {
		return value.text
	}

	var hints []string
	for _, f := range cmd.candidates() { // the forms that the first argument selects
		if rest := cmd.remaining(f); rest != "" && !slices.Contains(hints, rest) {
			hints = append(hints, rest)
		}
	}
	return strings.Join(hints, " | ")
}

// remaining returns the part of a form that can still be typed; "" if the command does not fit the form.
func (c *Command) remaining(f form) string {
	// The form does not fit if it lacks an option that was given, or does not accept all the arguments.
	if _, foreign := c.foreignOption([]form{f}); foreign || f.takes(c.Args) < len(c.Args) {
		return ""
	}

	var rest []string
	i := 0 // index of the positional argument that the token takes
	for _, t := range tokens(f.text) {
		// The first case that matches decides. t.source is the token as the form shows it, such as [--for DURATION].
		switch {
		case t.isOption(): // it remains unless it was given, and takes no positional argument
			if !c.Flag(t.text) {
				rest = append(rest, t.source)
			}
			continue
		case i >= len(c.Args): // its argument has not been typed yet
			rest = append(rest, t.source)
		case t.many: // it has an argument, and more may follow
			rest = append(rest, "["+t.text+"...]")
		case t.excludes(c.Args[i]): // the user means another form
			return ""
		}
		i++
	}
	return strings.Join(rest, " ")
}

// excludes reports whether the shape of w shows that it is not meant as a value of the placeholder t.
func (t token) excludes(w Word) bool {
	switch t.text {
	case "FILE":
		return w.IsNumber()
	case "SIZE":
		return !w.IsNumber()
	case "AT":
		return !looksLike(t.text, w)
	}
	return false
}
