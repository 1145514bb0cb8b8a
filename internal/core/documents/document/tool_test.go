package document

import (
	"strings"
	"testing"
)

// Every tool accepts the output of the others.
func TestTools(t *testing.T) {
	const a, b = `{"_id":"p","entries":[{"_id":"a","_sig":"1"},{"_id":"b","_sig":"1"}]}`, `{"_id":"p","entries":[{"_id":"a","_sig":"2"},{"_id":"b","_sig":"1"}]}`
	run := func(name string, in map[string]string) (string, error) {
		for _, tool := range Tools() {
			if tool.Name == name {
				fed := map[string]Input{}
				for k, v := range in {
					fed[k] = Input{k + ".json", []byte(v)}
				}
				got, err := tool.Run(fed, func() string { return "drawn" })
				return string(got), err
			}
		}
		t.Fatalf("no tool %s", name)
		return "", nil
	}
	must := func(name string, in map[string]string) string {
		t.Helper()
		got, err := run(name, in)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		return got
	}
	changes := must("diff", map[string]string{"from": a, "to": b})
	if changes != `[["M",{"_id":"a","_sig":"2"}]]` {
		t.Error(changes)
	}
	if got := must("annotate", map[string]string{"document": a, "changes": changes}); got != `[["M",{"_id":"a","_sig":"2"},"1"]]` {
		t.Error(got)
	}
	want := must("hash", map[string]string{"document": b})
	next := must("replay", map[string]string{"document": `{"cmd":"doc","ok":true,"document":` + a + `}`, "changes": `{"ok":true,"changes":` + changes + `}`})
	if got := must("hash", map[string]string{"document": next}); got != want || !strings.Contains(next, `"_hash":`+want) {
		t.Errorf("%s has hash %s, not %s", next, got, want)
	}
	ahead := must("commit", map[string]string{"older": a, "newer": b})
	if !strings.Contains(ahead, `"__changes_id":"drawn"`) {
		t.Error(ahead)
	}
	if got := must("replay", map[string]string{"document": a, "changes": ahead}); got != next {
		t.Error(got)
	}
	if got := must("rebase", map[string]string{"newer": ahead, "older": a, "id": "g2"}); got != ahead {
		t.Error(got)
	}
	if got := must("synced", map[string]string{"document": ahead, "id": "drawn"}); got != next {
		t.Error(got)
	}
	if got := must("index", map[string]string{"document": a}); got != `{"a":0,"b":1}` {
		t.Error(got)
	}
	for _, x := range []struct {
		name string
		in   map[string]string
		want string
	}{
		{"hash", map[string]string{"document": `{`}, "document.json: invalid JSON"},
		{"diff", map[string]string{"from": a, "to": `{"_id":"p","_type":"hash"}`}, "only one of them"},
		{"hash", map[string]string{"document": "[" + strings.Repeat("{},", MaxEntries) + "{}]"}, "entry 4097 exceeds the limit of 4096"},
		{"replay", map[string]string{"document": a, "changes": `{}`}, "changes.json: changes must be an array, not"},
	} {
		if _, err := run(x.name, x.in); err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: %v", x.name, err)
		}
	}
}
