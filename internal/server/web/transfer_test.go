package web

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// ExportTable writes a header. For the table broken, it then writes more than fits into buffers, and fails.
func (f *fakeHeap) ExportTable(_ context.Context, name string, w io.Writer, o client.ExportOptions) (client.Exported, error) {
	o.Begin(o.Format)
	_, err := io.WriteString(w, "key,value\n")
	if err == nil && name == "broken" {
		_, _ = w.Write(bytes.Repeat([]byte("a,1\n"), 1<<14))
		err = message.Errorf(message.Internal, "cannot read a temporary file")
	}
	return client.Exported{}, err
}

// ImportTable counts the lines below the header. It refuses two JSON objects on one line.
func (f *fakeHeap) ImportTable(_ context.Context, _ string, r io.Reader, _ client.ImportOptions) (client.Imported, error) {
	b, err := io.ReadAll(r)
	if err == nil && bytes.Contains(b, []byte("}{")) {
		err = message.Errorf(message.InvalidArgument, "unexpected text after the value")
	}
	return client.Imported{Keys: uint64(max(bytes.Count(b, []byte("\n"))-1, 0))}, err
}

func TestBrokenExportIsDetectable(t *testing.T) {
	s, _ := newServer(t, nil)
	server := httptest.NewServer(s)
	defer server.Close()
	for name, want := range map[string]error{"whole": nil, "broken": io.ErrUnexpectedEOF} {
		response, err := server.Client().Get(server.URL + "/v1/export/" + name)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.ReadAll(response.Body)
		if _ = response.Body.Close(); response.StatusCode != 200 || !errors.Is(err, want) {
			t.Errorf("%s: status %d, and the body ends with %v", name, response.StatusCode, err)
		}
	}
}

func TestImportDetectsJoinedLines(t *testing.T) {
	const form, row = "application/x-www-form-urlencoded", `{"key":"a","value":1}`
	s, _ := newServer(t, nil)
	for _, c := range []struct {
		kind, body string
		status     int
	}{
		{form, "key,valuea,1b,2", 400},
		{form, row + row, 400},
		{form, "key,value\na,1", 200},
		{form, "key,value\ra,1", 200},
		{form, "\ufeff" + row, 200},
		{"text/csv", "key,value", 200},
	} {
		w := ask(s, "POST", "/v1/import/t?create=true", c.body, "Content-Type: "+c.kind)
		if w.Code != c.status || strings.Contains(w.Body.String(), "--data-binary") != (c.status == 400) {
			t.Errorf("%q as %s: %d %s", c.body, c.kind, w.Code, w.Body)
		}
	}
}
