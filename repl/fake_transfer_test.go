package repl

import (
	"context"
	"io"

	"dmalloc/client"
	"dmalloc/client/transfer"
	"dmalloc/message"
)

// ExportTable writes a header, and then fails unless the table is t.
func (f *fake) ExportTable(_ context.Context, name string, w io.Writer, o client.ExportOptions) (client.Exported, error) {
	n, err := io.WriteString(w, "key,value\n")
	if err == nil && name != "t" {
		err = message.Errorf(message.Unavailable, "the export broke off")
	}
	return client.Exported{Format: o.Format, Bytes: uint64(n)}, err
}

// ImportTable needs to know the decimal mark, and reports it in a note.
func (f *fake) ImportTable(_ context.Context, _ string, _ io.Reader, o client.ImportOptions) (_ client.Imported, err error) {
	q := &client.ImportQuestion{Problem: `line 2: "1,234" is ambiguous`, Option: "decimal",
		Choices: []transfer.Choice{{Value: "point", Meaning: "1234"}, {Value: "comma", Meaning: "1.234"}}}
	if o.Decimal == "" {
		if err = q; o.Ask != nil {
			o.Decimal, err = o.Ask(q)
		}
	}
	return client.Imported{Keys: 1, Notes: []string{"decimal " + o.Decimal}}, err
}
