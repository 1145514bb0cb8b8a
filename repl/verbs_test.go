package repl

import (
	"strings"
	"testing"
)

// A missing cell of the table is a failing test.
func TestVerbsAreComplete(t *testing.T) {
	seen := map[string]bool{}
	all := verbs()
	for i := range all {
		v := &all[i]
		if v.Run == nil || v.Does == "" || len(v.Forms) == 0 || len(v.Examples) == 0 {
			t.Errorf("%s lacks something: %+v", v.Name, v)
		}
		for _, n := range append([]string{v.Name}, v.Aliases...) {
			if seen[n] {
				t.Errorf("%s is there twice", n)
			}
			seen[n] = true
			if found, err := find(n); err != nil || found.Name != v.Name {
				t.Errorf("find(%s): %v, %v", n, found, err)
			}
		}
		for _, form := range v.Forms {
			for _, tok := range tokens(form) {
				if tok.value != "" && values[tok.value] == "" {
					t.Errorf("%s: nothing is said about %s", v.Name, tok.value)
				}
				if values[tok.text] == "" && (v.Each == nil || tok.text != SubcommandOf(form)) {
					t.Errorf("%s: nothing is said about %s", v.Name, tok.text)
				}
			}
		}
		if v.Each != nil && len(v.Each) != len(v.Forms) {
			t.Errorf("%s has %d forms, and says of %d what they do", v.Name, len(v.Forms), len(v.Each))
		}
		page := v.page()
		for _, e := range v.Examples {
			c, err := parse(e)
			if err == nil {
				err = c.check()
			}
			if err != nil || c.Verb.Name != v.Name && !(c.traced && v.Name == traceVerb) {
				t.Errorf("example %q of %s: %v", e, v.Name, err)
			}
			if !strings.Contains(page, e) {
				t.Errorf("the help of %s lacks %q", v.Name, e)
			}
		}
		for _, u := range v.usages(v.Forms) {
			if !strings.Contains(page, u) {
				t.Errorf("the help of %s lacks %q", v.Name, u)
			}
		}
	}
}

func TestMarkdown(t *testing.T) {
	md := Markdown()
	all := verbs()
	for i := range all {
		if n := strings.Count(md, "\n### "+all[i].Name+"\n"); n != 1 {
			t.Errorf("the manual has %d sections about %s", n, all[i].Name)
		}
	}
	for _, name := range []string{"ADDRESS", "SIZE", "FILE", "--yes", "KEYS", "--wipe"} {
		if n := strings.Count(md, "\n* `"+name+"`: "); n != 1 {
			t.Errorf("the manual explains %s %d times", name, n)
		}
	}
	for _, e := range Examples() {
		if !strings.Contains(md, "`"+e+"`") {
			t.Errorf("the manual lacks %q", e)
		}
	}
}
