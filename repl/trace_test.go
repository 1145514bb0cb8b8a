package repl

import (
	"strings"
	"testing"

	"dmalloc/repl/internal/stub"
)

func TestTracePrefix(t *testing.T) {
	for _, x := range []struct {
		line, verb, next string
		traced           bool
	}{
		{"trace", "trace", "", false},
		{"trace on; t", "trace", " t", false},
		{"trace off # quiet", "trace", "", false},
		{"trace m 1; t", "m", " t", true},
		{"trace w _ 3 a;b", "w", "", true},
		{"trace on 0 r _ 5; t", "on", " t", true},
		{strings.Repeat("on 0 trace ", 500_000), "on", "", false},
		{strings.Repeat("trace ", 1000) + "t", "t", "", true},
	} {
		if c, err := parseNext(x.line); err != nil || c.Verb.Name != x.verb || c.next != x.next || c.traced != x.traced {
			t.Errorf("%.30q: %+v, %v", x.line, c, err)
		}
	}
	c := &completer{cache: newNameCache(t.Context(), stub.New())}
	for line, want := range map[string]string{"trace kil": "l ", "trace of": "f ", "trace revive --w": "ipe "} {
		if got, _ := c.Do([]rune(line), len(line)); len(got) != 1 || string(got[0]) != want {
			t.Errorf("%q + Tab: %q, want %q", line, got, want)
		}
	}
}
