package web

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http/httptest"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// ExportTable writes a header. For the table broken, it then writes more than fits into buffers, and fails.
func (f *stubHeap) ExportTable(_ context.Context, name string, w io.Writer, o client.ExportOptions) (client.Exported, error) {
	o.Begin(o.Format)
	_, err := io.WriteString(w, "key,value\n")
	if err == nil && name == "broken" {
		_, _ = w.Write(bytes.Repeat([]byte("a,1\n"), 1<<14))
		err = message.Errorf(message.Internal, "cannot read a temporary file")
	}
	return client.Exported{}, err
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
