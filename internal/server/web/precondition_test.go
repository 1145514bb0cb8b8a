package web

import (
	"net/http"
	"regexp"
	"slices"
	"testing"
)

func TestNoChangeIgnoresACondition(t *testing.T) {
	s, _ := newServer(t, nil)
	for _, rt := range routes() {
		if rt.Method == http.MethodGet || rt.Versioned {
			continue
		}
		for _, name := range conditions {
			for _, value := range []string{"", "*", `"1"`} {
				if w := ask(s, rt.Method, rt.Path, "", name+": "+value); w.Code != http.StatusPreconditionFailed {
					t.Errorf("%s with %s: %s: %d", rt.label(), name, value, w.Code)
				}
			}
		}
	}
}

// Memory has no entity tags: it matches only *, and If-Range never holds.
func TestConditionalReadsOfMemory(t *testing.T) {
	s, _ := newServer(t, nil)
	for header, want := range map[string]int{"If-Match: *": 206, "If-Match: ": 412, `If-None-Match: "1"`: 206, "If-Range: ": 200, `If-Range: W/"1"`: 200} {
		if w := ask(s, "GET", "/v1/memory/"+first, "", "Range: bytes=2-4", header); w.Code != want {
			t.Errorf("%s: %d; want %d", header, w.Code, want)
		}
	}
}

// The parser agrees with the grammar of RFC 9110, written as a regular expression.
func FuzzTagLists(f *testing.F) {
	for _, seed := range []string{"", "*", "*, *", `"a", W/"b,c"`, `"a" "b"`, `W/*`, `"a`, `, ,"" `, `"a", *`} {
		f.Add(seed)
	}
	const tag = `"[^\x00-\x20"\x7f]*"`
	tags := regexp.MustCompile(tag)
	list := regexp.MustCompile(`^[ \t,]*((W/)?` + tag + `[ \t]*(,[ \t,]*|$))*$`)
	star := regexp.MustCompile(`^[ \t,]*(\*[ \t]*(,[ \t,]*|$))+$`)
	f.Fuzz(func(t *testing.T, s string) {
		var want []string
		if list.MatchString(s) {
			want = tags.FindAllString(s, -1)
		}
		got := parseTagList([]string{s})
		if !got.present || got.any != star.MatchString(s) || !slices.Equal(got.tags, want) {
			t.Errorf("%q: %+v; want the tags %q", s, got, want)
		}
	})
}
