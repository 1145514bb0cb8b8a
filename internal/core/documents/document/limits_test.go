package document

import (
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// repeated joins n copies of format with commas. A # in format becomes the number of the copy.
func repeated(format string, n int) string {
	before, after, numbered := strings.Cut(format, "#")
	if !numbered {
		return strings.TrimSuffix(strings.Repeat(format+",", n), ",")
	}
	b := make([]byte, 0, n*(len(format)+6))
	for i := range n {
		b = append(append(strconv.AppendInt(append(b, before...), int64(i), 16), after...), ',')
	}
	return strings.TrimSuffix(string(b), ",")
}

func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func nested(levels int) string {
	return `{"a":` + strings.Repeat("[", levels-1) + strings.Repeat("]", levels-1) + "}"
}

func parseDocument(b []byte) error { _, err := Parse(b); return err }
func parseRequest(b []byte) error  { _, err := ParseRequest(b); return err }
func parseChanges(b []byte) error  { _, err := ParseChanges(b); return err }
func parseEntry(b []byte) error    { return new(Entry).UnmarshalJSON(b) }

// The parser stops at the limit, so what it allocates does not depend on how far past the limit the input goes.
func TestParserStopsAtLimit(t *testing.T) {
	slow.Skip(t)
	for _, x := range []struct {
		name, open, element, end string
		parse                    func([]byte) error
		want                     string
	}{
		{"entries", `[`, `{}`, `]`, parseDocument, "entry 4097"},
		{"keyed entries", `{"entries":{`, `"#":{}`, `}}`, parseDocument, "entry 4097"},
		{"entries of the base", `{"__base":{"entries":[`, `{}`, `]}}`, parseDocument, "entry 4097"},
		{"members", `[{`, `"#":0`, `}]`, parseDocument, "its entries exceed"},
		{"values", `[{"a":[`, `{}`, `]}]`, parseDocument, "its entries exceed"},
		{"values of one entry", `{"a":[`, `0`, `]}`, parseEntry, "entry is too large"},
		{"changes of an edit", `{"changes":[`, `["-","a"]`, `]}`, parseRequest, "change 1025"},
		{"values of an edit", `{"changes":[["+",0,{"a":[`, `[]`, `]}]]}`, parseRequest, "its entries exceed"},
		{"changes of a list", `[`, `["-","a"]`, `]`, parseChanges, "change 40963"},
		{"unsent changes", `{"__changes":[`, `["-","a"]`, `]}`, parseDocument, "change 40963"},
		{"an ignored member", `{"__index":{`, `"#":0`, `},"x":1}`, parseDocument, `unknown document field "x"`},
		{"a value of the wrong type", `{"_id":{`, `"#":0`, `}}`, parseDocument, "_id must be a string"},
	} {
		var cost [2]uint64
		for i, size := range []int{2 << 20, 6 << 20} {
			b := []byte(x.open + repeated(x.element, size/(len(x.element)+1+4*strings.Count(x.element, "#"))) + x.end)
			var err error
			cost[i] = allocatedBy(func() { err = x.parse(b) })
			if message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), x.want) {
				t.Errorf("%s, %d bytes: %.200v", x.name, len(b), err)
			}
		}
		if cost[1] > cost[0]+1<<20 || cost[1] > 32<<20 {
			t.Errorf("%s: refusing 2 MiB allocates %d bytes, and 6 MiB %d", x.name, cost[0], cost[1])
		}
	}
}

func TestParserLimitsAreExact(t *testing.T) {
	sized := func(over int) string { // an entry that is stored in MaxContent+over bytes
		return `{"_id":"a","_sig":"1","t":"` + strings.Repeat("x", MaxContent-15+over) + `"}`
	}
	for _, x := range []struct {
		name  string
		parse func([]byte) error
		text  func(over int) string
	}{
		{"entries", parseDocument, func(over int) string { return "[" + repeated("{}", MaxEntries+over) + "]" }},
		{"bytes", parseDocument, func(over int) string { return "[" + sized(over) + "]" }},
		{"bytes of an entry", parseEntry, sized},
		{"changes", parseRequest, func(over int) string { return `{"changes":[` + repeated(`["-","a"]`, MaxChanges+over) + "]}" }},
		{"list of changes", parseChanges, func(over int) string { return "[" + repeated(`["-","a"]`, MaxChangeList+over) + "]" }},
		{"id", parseDocument, func(over int) string { return `[{"_id":"` + strings.Repeat("x", MaxID+over) + `"}]` }},
		{"id as a key", parseDocument, func(over int) string { return `{"entries":{"` + strings.Repeat("x", MaxID+over) + `":{}}}` }},
		{"sig", parseDocument, func(over int) string { return `[{"_sig":"` + strings.Repeat("x", MaxID+over) + `"}]` }},
		// Depth counts from the entry, so an entry that was accepted on one path can be read on every other.
		{"depth of an entry", parseEntry, func(over int) string { return nested(MaxDepth + over) }},
		{"depth in a document", parseDocument, func(over int) string { return `{"__base":{"entries":[` + nested(MaxDepth+over) + "]}}" }},
		{"depth in an edit", parseRequest, func(over int) string { return `{"changes":[["+",0,` + nested(MaxDepth+over) + "]]}" }},
		{"depth from Go", func(b []byte) error {
			return (&Document{ID: "p", Entries: []Entry{{ID: "a", Sig: "1", Body: b}}}).Check()
		}, func(over int) string { return nested(MaxDepth + over) }},
		{"bases", parseDocument, func(over int) string {
			return strings.Repeat(`{"__base":`, 1+over) + "{}" + strings.Repeat("}", 1+over)
		}},
	} {
		if err := x.parse([]byte(x.text(0))); err != nil {
			t.Errorf("%s at the limit: %v", x.name, err)
		}
		if err := x.parse([]byte(x.text(1))); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("%s past the limit: %v", x.name, err)
		}
	}
	d, err := Parse([]byte("[" + sized(0) + "]"))
	if err != nil || d.Entries[0].size() != MaxContent {
		t.Fatalf("the largest entry does not have %d bytes: %v", MaxContent, err)
	}
}

// An offline copy stores what it showed as JSON. With the edits of others, that can be more than a cluster accepts.
func TestUnmarshalReadsOversizedDocument(t *testing.T) {
	var d Document
	if err := json.Unmarshal([]byte("["+repeated(`{"t":"`+strings.Repeat("x", 300)+`"}`, MaxEntries+1)+"]"), &d); err != nil || len(d.Entries) != MaxEntries+1 {
		t.Errorf("%d entries, %v", len(d.Entries), err)
	}
}

func TestSignAndCheckDoNotDecodeValues(t *testing.T) {
	body := func(last string) *Document {
		return &Document{ID: "p", Entries: []Entry{{ID: "a", Sig: "1", Body: []byte(`{"a":[` + repeated("{}", 300_000) + `],"b":` + last + "}")}}}
	}
	was, d := body("1"), body("2")
	cost := allocatedBy(func() {
		if d = Sign(d, was, nil); d.Entries[0].Sig == "1" || d.Check() != nil {
			t.Errorf("sig %s, %v", d.Entries[0].Sig, d.Check())
		}
	})
	if cost > 32<<20 {
		t.Errorf("an entry of 0.9 MB allocates %d bytes", cost)
	}
}

func TestSameBody(t *testing.T) {
	for _, x := range []struct {
		a, b string
		same bool
	}{
		{`{"a":1,"b":[{"x":1,"y":"é"}]}`, `{ "b":[{"y":"\u00e9","x":1}], "a":1 }`, true},
		{`{"a":[1,2]}`, `{"a":[2,1]}`, false},
		{`{"a":1}`, `{"a":1.0}`, false},
		{`{"a":"\ud800"}`, `{"a":"\ud801"}`, false},
		{`{"a":1,"b":2}`, `{"a":2,"b":1}`, false},
		{`{"a":`, `{"b":`, false},
	} {
		if got := sameBody([]byte(x.a), []byte(x.b)); got != x.same {
			t.Errorf("%s and %s: %v", x.a, x.b, got)
		}
	}
}

func toolNamed(name string) *Tool {
	for _, tool := range Tools() {
		if tool.Name == name {
			return &tool
		}
	}
	return nil
}

func inputs(texts map[string]string) map[string]Input {
	in := map[string]Input{}
	for name, text := range texts {
		in[name] = Input{name, []byte(text)}
	}
	return in
}

// Each change costs time in proportion to the number of entries, so that number has to stay bounded while a tool runs.
func TestToolsRefuseGrowth(t *testing.T) {
	grow := "[" + repeated(`["+",0,{"_id":"#"}]`, 2*MaxEntries) + "," + repeated(`["-","#"]`, 2*MaxEntries) + "]"
	for name, in := range map[string]map[string]string{
		"replay":   {"document": "[]", "changes": grow},
		"annotate": {"document": "[]", "changes": grow},
		"rebase":   {"older": "[]", "newer": `{"__changes":` + grow + "}"},
	} {
		if _, err := toolNamed(name).Run(inputs(in), func() string { return "id" }); message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), "4096") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestToolsStop(t *testing.T) {
	const n = 1000
	var reversed []string
	for i := range n {
		reversed = append(reversed, fmt.Sprintf(`{"_id":"%x"}`, n-1-i))
	}
	a, b, moves := "["+repeated(`{"_id":"#"}`, n)+"]", "["+strings.Join(reversed, ",")+"]", "["+repeated(`[">",0,"#"]`, n)+"]"
	errLate := errors.New("too late")
	for name, in := range map[string]map[string]string{
		"diff":     {"from": a, "to": b},
		"commit":   {"older": a, "newer": b},
		"replay":   {"document": a, "changes": moves},
		"annotate": {"document": a, "changes": moves},
		"rebase":   {"older": a, "newer": `{"__changes":` + moves + "}"},
	} {
		polls := 0
		_, err := toolNamed(name).RunUntil(inputs(in), func() string { return "id" }, func() error {
			if polls++; polls < 5 { // more than reading the inputs takes
				return nil
			}
			return errLate
		})
		if err != errLate || polls != 5 {
			t.Errorf("%s: %v after %d polls", name, err, polls)
		}
	}
}
