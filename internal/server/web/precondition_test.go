package web

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
)

// Every route with entity tags gives the results of RFC 9110, section 13. TAG stands for the current tag.
func TestPreconditionsOnEveryRoute(t *testing.T) {
	slow.Skip(t)
	const date = "Thu, 01 Jan 1970 00:00:00 GMT"
	bodies := map[string]string{"PUT": `[{"n":1}]`, "PATCH": `{"changes":[["+",0,{"n":2}]]}`}
	for _, row := range []struct {
		headers      string // separated by |
		read, change int    // 0: success
	}{
		{"If-Match: TAG", 0, 0},
		{"If-Match: W/TAG", 0, 0},
		{"If-Match: *", 0, 0},
		{`If-Match: "a,b" ,, TAG`, 0, 0},
		{`If-Match: "98"|If-Match: TAG`, 0, 0},
		{`If-Match: |If-Match: TAG`, 0, 0},
		{`If-Match: "98", "99"`, 412, 412},
		{`If-Match: "0"`, 412, 412},
		{`If-Match: "01"`, 412, 412},
		{`If-Match: "18446744073709551613"`, 412, 412},
		{`If-Match: "18446744073709551615"`, 412, 412},
		{"If-Match: ", 412, 412},
		{"If-Match: ,", 412, 412},
		{`If-Match: ""`, 412, 412},
		{`If-Match: "*"`, 412, 412},
		{`If-Match: "98", *`, 412, 412},
		{`If-Match: TAG"`, 412, 412},
		{"If-Match: undefined", 412, 412},
		{"If-None-Match: TAG", 304, 412},
		{"If-None-Match: W/TAG", 304, 412},
		{"If-None-Match: *", 304, 412},
		{`If-None-Match: "98"|If-None-Match: "99", W/TAG`, 304, 412},
		{`If-None-Match: "98", "99"`, 0, 0},
		{"If-None-Match: ", 0, 400},
		{"If-None-Match: undefined", 0, 400},
		{`If-Match: TAG|If-None-Match: "98"`, 0, 0},
		{"If-Match: *|If-None-Match: TAG", 304, 412},
		{`If-Match: "98"|If-None-Match: TAG`, 412, 412},
		{"If-Match: TAG|If-Unmodified-Since: " + date, 0, 0},
		{`If-None-Match: "98"|If-Modified-Since: ` + date, 0, 0},
		{"If-Unmodified-Since: " + date, 0, 412},
	} {
		for _, rt := range routes() {
			path := strings.NewReplacer("{ns}", "n", "{id}", "d", "{name}", "t", "{key}", "k").Replace(rt.path)
			if !rt.versioned && pageFiles()[path] == nil {
				continue
			}
			s, _ := newServer(t, nil)
			if rt.versioned {
				ask(s, "PUT", path, "[]")
			}
			tag := ask(s, "GET", path, "").Header().Get("ETag")
			methods, want := []string{rt.method}, row.change
			if rt.method == http.MethodGet {
				methods, want = []string{"GET", "HEAD"}, row.read
			}
			if want == 0 {
				want = rt.status
			}
			for _, method := range methods {
				w := ask(s, method, path, bodies[method], strings.Split(strings.ReplaceAll(row.headers, "TAG", tag), "|")...)
				if w.Code != want || want == http.StatusNotModified && w.Header().Get("ETag") != tag {
					t.Errorf("%s %s with %s: %d %.200s; want %d", method, path, row.headers, w.Code, w.Body, want)
				}
			}
			changed := ask(s, "GET", path, "").Header().Get("ETag") != tag
			if changed != (rt.method != http.MethodGet && want == rt.status) {
				t.Errorf("%s %s with %s: changed is %v", rt.method, path, row.headers, changed)
			}
		}
	}
}

func TestNoChangeIgnoresACondition(t *testing.T) {
	s, _ := newServer(t, nil)
	for _, rt := range routes() {
		if rt.method == http.MethodGet || rt.versioned {
			continue
		}
		for _, name := range conditions {
			for _, value := range []string{"", "*", `"1"`} {
				if w := ask(s, rt.method, rt.path, "", name+": "+value); w.Code != http.StatusPreconditionFailed {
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

func TestUnquotedVersionInIfMatch(t *testing.T) {
	s, _ := newServer(t, nil)
	ask(s, "PUT", "/v1/tables/t/k", "1")
	for _, want := range []int{200, 412} {
		if w := ask(s, "PUT", "/v1/tables/t/k", "2", "If-Match: 1"); w.Code != want {
			t.Errorf("%d %s; want %d", w.Code, w.Body, want)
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
