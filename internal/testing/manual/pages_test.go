package manual_test

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/launcher"
	"dmalloc/internal/testing/manual"
)

// No block escapes the tests because it has no kind, or one that no test knows.
func TestPagesKinds(t *testing.T) {
	t.Parallel()
	for _, b := range manual.Blocks(t, "../../..") {
		switch {
		case b.Untested != "":
		case b.Kind == "text" && slices.ContainsFunc(b.Lines, manual.Prompt.MatchString):
			t.Errorf("%s: this block shows a session; make it a console block, or add <!-- untested: REASON -->", b)
		case b.Kind == "json":
			for d := json.NewDecoder(strings.NewReader(b.Text())); d.More(); {
				if err := d.Decode(new(any)); err != nil {
					t.Errorf("%s: %v", b, err)
					break
				}
			}
		case b.Kind == "dot":
			if _, err := launcher.ParseTopology(b.Page, b.Text(), 0); err != nil {
				t.Errorf("%s: %v", b, err)
			}
		case !slices.Contains([]string{"text", "dmalloc", "console", "sh", "go", "c", "python", "js"}, b.Kind):
			t.Errorf("%s: no test runs blocks of the kind %q; see the list in internal/testing/manual/doc.go", b, b.Kind)
		}
	}
}

// Networks in the pages are what Graphviz reads, too: a value that begins with a digit and goes on with letters has quotes.
func TestPagesNetworks(t *testing.T) {
	networks := 0
	for _, b := range manual.Blocks(t, "../../..") {
		for _, line := range b.Lines {
			if !strings.HasPrefix(line, "graph ") || !strings.Contains(line, "{") {
				continue
			}
			networks++
			if _, err := launcher.ParseTopology(b.Page, line, 0); err != nil || unquoted.MatchString(line) {
				t.Errorf("%s: %s (%v)", b.Page, line, err)
			}
		}
	}
	if networks == 0 {
		t.Error("no page has a network")
	}
}

var unquoted = regexp.MustCompile(`=\d+[a-z]`)
