package repl

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/client/transfer"
	"dmalloc/repl/internal/stub"
)

type ambiguousImport struct{ *stub.Cluster }

// ImportTable needs to know the decimal mark, and reports it in a note.
func (ambiguousImport) ImportTable(_ context.Context, _ string, _ io.Reader, o client.ImportOptions) (_ client.Imported, err error) {
	q := &client.ImportQuestion{Problem: `line 2: "1,234" is ambiguous`, Option: "decimal",
		Choices: []transfer.Choice{{Value: "point", Meaning: "1234"}, {Value: "comma", Meaning: "1.234"}}}
	if o.Decimal == "" {
		if err = q; o.Ask != nil {
			o.Decimal, err = o.Ask(q)
		}
	}
	return client.Imported{Keys: 1, Notes: []string{"decimal " + o.Decimal}}, err
}

func TestImportAsksAtATerminal(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("rows.csv", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for answers, want := range map[string]string{"7,2": "decimal comma", "Point": "decimal point", "": "canceled"} {
		var said strings.Builder
		o, err := Options{Heap: ambiguousImport{stub.New()}}.WithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		s, rest := newShell(o, newConsole(&said, &said, nil, nil)), answers
		s.Ask = func(string) (answer string, _ error) {
			answer, rest, _ = strings.Cut(rest, ",")
			return answer, nil
		}
		s.runLine(t.Context(), "kv import t rows.csv")
		if got := said.String(); !strings.Contains(got, "2) 1.234 (--decimal comma)") || !strings.Contains(got, want) {
			t.Errorf("answers %q: %s", answers, got)
		}
	}
}
