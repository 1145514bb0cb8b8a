package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/testing/manual"
)

// An exchange is a command of a console block, with the output that the page shows for it.
type exchange struct {
	prompt  string
	command string
	output  []string
}

// exchanges divides a console block at its prompts.
func exchanges(b manual.Block) (all []exchange) {
	for _, line := range b.Lines {
		if prompt := manual.Prompt.FindString(line); prompt != "" || all == nil {
			all = append(all, exchange{prompt: prompt, command: line[len(prompt):]})
		} else {
			all[len(all)-1].output = append(all[len(all)-1].output, line)
		}
	}
	return all
}

// runDependent lists the parts of the output that differ from run to run, each with its replacement.
var runDependent = []struct {
	pattern *regexp.Regexp
	mask    string
}{
	{regexp.MustCompile(`(?m)^(note|revive): .*$`), ""},               // a command is slow
	{regexp.MustCompile(`(?m)^[a-z]+: .*, \d+s$`), ""},                // the progress of a slow command
	{regexp.MustCompile(`(?m)^.* took over as leader after .*$`), ""}, // the winner of an election
	{regexp.MustCompile(`(?m)  +\d+  +\d+$`), " <elected>"},           // the leader and the term at the end of a row
	{regexp.MustCompile(`\d{4}-\d\d-\d\d[ T]\d\d:\d\d(:[\d.]+)?Z?`), "<time>"},
	{regexp.MustCompile(`\b(\d+h)?(\d+m)?\d+(\.\d+)? ?(µs|ms|s)\b`), "<duration>"},
	{regexp.MustCompile(`\b[0-9a-f]{8,}\b`), "<id>"},
}

func mask(text string) string {
	for _, r := range runDependent {
		text = r.pattern.ReplaceAllString(text, r.mask)
	}
	return text
}

// traceRow matches a row of a trace up to the end of its first event. Whether a second one shares the row depends on timing.
var traceRow = regexp.MustCompile(`(?m)^ *\d+\.\d{3} +(?:\d+ +)?(?:shell|n[\d,n]+)(?: -> \S+)? +([^,\r\n]*).*\n?`)

// cutTrace removes the rows of a trace from text, and returns their events without the numbers of nodes, terms and entries.
func cutTrace(text string) (rest string, events []string) {
	for _, row := range traceRow.FindAllStringSubmatch(text, -1) {
		events = append(events, regexp.MustCompile(`\d+(-\d+)?`).ReplaceAllString(strings.ReplaceAll(row[1], "entries", "entry"), "N"))
	}
	return traceRow.ReplaceAllString(text, ""), events
}

// outputMatches reports whether the output of a session is what a page shows. It ignores the amount of white space, line
// breaks and the values in runDependent. On the page, … stands for any text within a line, and a line that holds only …
// stands for any number of lines. Nodes work concurrently, so the events of a trace may occur in any order, and among others.
func outputMatches(got, shown string) bool {
	got, happened := cutTrace(got)
	shown, expected := cutTrace(shown)
	if slices.ContainsFunc(expected, func(event string) bool { return !slices.Contains(happened, event) }) || len(expected) == 0 && len(happened) > 0 {
		return false
	}
	var pattern strings.Builder
	for line := range strings.Lines(mask(shown)) {
		if strings.TrimSpace(line) == "…" {
			pattern.WriteString(`(?s:.*)`)
			continue
		}
		for _, word := range strings.Fields(line) {
			pattern.WriteString(strings.ReplaceAll(regexp.QuoteMeta(word), "…", ".*") + `\s+`)
		}
	}
	return regexp.MustCompile(`^\s*` + pattern.String() + `$`).MatchString(mask(got) + "\n")
}

// The masks must hide what depends on the run, and nothing else.
func TestPagesOutputMatches(t *testing.T) {
	for _, c := range []struct {
		got, shown string
		want       bool
	}{
		{"", "", true},
		{"hello\n", "", false},
		{"hello wrold\n", "hello world", false},
		{"hello world\nmore\n", "hello world", false},
		{"0x500000001000\n", "0x500000002000", false},
		{"wrote 11 bytes\n", "wrote 12 bytes", false},
		{"note: waiting\ntook 1.5s, id f182e9b8\n", "took 499 ms,\nid 77d01a9c", true},
		{"a b c\nd\n", "a …\nd", true},
		{"a b c\nd\n", "a …", false},
		{"  0.100  n1 -> n0  sync entry 8, acknowledge\n  0.200  n0  commit entry 8\nok\n", "  0.300  n0  commit entry 9\n  0.400  n2  sync entry 9\nok", true},
		{"  0.100  n1  sync entry 8\nok\n", "  0.300  n0  commit entry 9\nok", false},
		{"  0.100  n1  sync entry 8\nok\n", "ok", false},
		{"a\nb\nc\nd\n", "a\n…\nd", true},
	} {
		if outputMatches(c.got, c.shown) != c.want {
			t.Errorf("outputMatches(%q, %q) is not %v", c.got, c.shown, c.want)
		}
	}
}
