package tables

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// The estimate must never exceed the stored size, or a valid value could be refused.
func FuzzMinStoredSize(f *testing.F) {
	for _, s := range []string{`[{"":0},{},[],null,"\u0000\n"]`, `{"optional":null}`, `"aGVsbG8gd29ybGQ="`, `[{"$bytes":""},{"$$bytes":"x"}]`, ` -1.5e3 `, `"\`, `"\u`} {
		f.Add(s)
	}
	var types []*Type
	for _, s := range []string{`"any"`, `{"optional":"int?"}`} {
		types = append(types, must(ParseType([]byte(s))))
	}
	f.Fuzz(func(t *testing.T, text string) {
		text = text[:min(len(text), longestNumber)]
		least := minStoredSize(text) - strings.Count(text, "null")
		for _, typ := range types {
			v, err := ParseFileJSON([]byte(text))
			if err != nil {
				return
			}
			// A file that is not an export may have spaces in {"$bytes":…}.
			if stored, err := typ.Import(v); err == nil && least > len(stored) && strings.Count(text, "bytes") == strings.Count(text, opensBytes) {
				t.Errorf("%s is stored in %d bytes, but the estimate is %d", text, len(stored), least)
			}
		}
	})
}

func TestOversizedValuesAreNotParsed(t *testing.T) {
	list := func(element string, n int) []byte { return []byte("[" + strings.Repeat(element+",", n) + "0]") }
	for _, text := range [][]byte{list(`{"":0}`, 400_000), list(`{"$bytes":{"$bytes":0}}`, 100_000), list(`{"":null}`, 600_000), list(`"abcd"`, 400_000), []byte(strings.Repeat("1", 3<<20))} {
		var err error
		if allocations := testing.AllocsPerRun(1, func() { _, err = anything.FromJSON(text) }); err == nil || allocations > 20 {
			t.Errorf("%.30s: %v allocations, and the error %v", text, allocations, err)
		}
	}
	for _, text := range [][]byte{list(`{"$bytes":""}`, message.MaxValue-6), list(` false `, message.MaxValue-6), []byte(`"` + strings.Repeat(`\u0000`, message.MaxValue-5) + `"`)} {
		if err := CheckSize(text); err != nil {
			t.Errorf("%.30s fits, but is refused: %v", text, err)
		}
	}
}
