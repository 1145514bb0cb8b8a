package document

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

var generatedSigs = regexp.MustCompile(`~[\w-]{11}`)

// A generated sig survives a trip through JSON, and no change of its entry.
func TestGeneratedSigsFollowContent(t *testing.T) {
	draw := func() string { return "x" }
	signed := Sign(&Document{ID: "d", Entries: []Entry{{Body: json.RawMessage(`{ "text": "\u003cb\u003e" }`)}, {ID: "y", Body: json.RawMessage(`{}`)}}}, nil, draw)
	text := string(signed.AppendJSON(nil, false))
	for _, x := range []struct {
		old, new string
		same     bool
	}{{"", "", true}, {"text", "title", false}, {`"_id":"y"`, `"_id":"z"`, false}} {
		d, err := Parse([]byte(strings.Replace(text, x.old, x.new, 1)))
		if err != nil {
			t.Fatal(err)
		}
		again := Sign(d, nil, draw)
		if HashCovers(d) != x.same || (Hash(again) == Hash(signed)) != x.same || !HashCovers(again) {
			t.Errorf("with %s for %s, %s became %s", x.new, x.old, text, again.AppendJSON(nil, false))
		}
	}
}

// The tools that compare two files find an entry that was edited by hand and has kept its sig.
func TestToolsFindEditedBodies(t *testing.T) {
	milk := Input{Text: []byte(`[{"_id":"a","_sig":"1","text":"milk"}]`)}
	soy := Input{Text: []byte(`[{"_id":"a","_sig":"1","text":"soy"}]`)}
	for _, tool := range Tools() {
		if tool.Name != "diff" && tool.Name != "commit" {
			continue
		}
		got, err := tool.Run(map[string]Input{tool.Takes[0]: milk, tool.Takes[1]: soy}, func() string { return "id" })
		if want := `[["M",{"_id":"a","_sig":"~","text":"soy"}]]`; err != nil || !strings.Contains(generatedSigs.ReplaceAllString(string(got), "~"), want) {
			t.Errorf("%s: %s, %v", tool.Name, got, err)
		}
	}
}
