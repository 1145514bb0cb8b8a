package repl

import (
	"strings"
	"testing"

	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

func TestDocumentCompletion(t *testing.T) {
	f := stub.New()
	f.Metadata.Tables = []message.Table{{Name: "todo", Pager: &message.Pager{}}, {Name: "news", Pager: &message.Pager{}}}
	f.EntryIDs = map[string][]string{"todo/groceries": {"tea", "milk"}, "todo/hardware": nil, "news/today": nil}
	c := &completer{cache: newNameCache(t.Context(), f)}
	for line, want := range map[string]string{
		"doc r ": "todo/|news/", "doc r t": "odo/", "doc r todo/": "groceries |hardware ", "doc r todo/h": "ardware ", "doc r news/x": "",
		"doc set todo/groceries ": "tea |milk ", "doc rm todo/groceries t": "ea ", "doc link todo/groceries ": "next |head ", "doc link todo/groceries next todo/h": "ardware ",
		"ns rm ": "todo |news ", "doc ls n": "ews ", "doc set todo/nosuch ": "",
	} {
		got, _ := c.Do([]rune(line), len([]rune(line)))
		words := make([]string, len(got))
		for i, w := range got {
			words[i] = string(w)
		}
		if strings.Join(words, "|") != want {
			t.Errorf("%q: %q, want %q", line, strings.Join(words, "|"), want)
		}
	}
}
