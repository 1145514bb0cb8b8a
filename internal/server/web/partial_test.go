package web

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// A large body is written in pieces. The error of a later piece must not deny the earlier ones, by its text or by its code.
func TestPartialWriteAdmitsItsFirstPiece(t *testing.T) {
	s, h := newServer(t, nil)
	x, err := h.Malloc(t.Context(), 2*message.MaxAtomic)
	if err != nil {
		t.Fatal(err)
	}
	h.failures["write"] = []error{nil, message.Errorf(message.Leased, "node 1 holds a lease; nothing was changed")}

	w := ask(s, "PUT", "/v1/memory/"+x.Address.String(), strings.Repeat("x", 2*message.MaxAtomic))

	body := w.Body.String()
	if !strings.Contains(body, `"code":"timeout"`) || strings.Contains(body, "nothing was changed") {
		t.Errorf("the response is %s, want a timeout that does not deny the first piece", body)
	}
}
