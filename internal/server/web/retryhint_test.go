package web

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// If nobody knows whether a change happened, the answer says how to repeat it; if it did not happen, nothing is to be said.
func TestRetryHints(t *testing.T) {
	s, h := newServer(t, nil)
	unknown := message.Errorf(message.Timeout, "whether it happened cannot be known yet")
	for _, c := range []struct {
		err     error
		headers []string
		want    string
	}{
		{unknown, nil, "check with GET /v1/allocations first"},
		{unknown, []string{"Idempotency-Key: k"}, "retry with the same Idempotency-Key"},
		{message.Errorf(message.Unavailable, "nothing was changed"), nil, ""},
		{message.Errorf(message.OutOfMemory, "it does not fit"), []string{"Idempotency-Key: k"}, ""},
	} {
		h.failures["malloc"] = []error{c.err}
		w := ask(s, "POST", "/v1/malloc", `{"size":8}`, c.headers...)
		if _, text := refusal(t, w); !strings.Contains(text, c.want) || (text != c.err.Error()) != (c.want != "") {
			t.Errorf("%v with %v: %s", c.err, c.headers, text)
		}
	}
}
