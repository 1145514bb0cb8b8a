package client

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// The advice to omit the key is given only if the companies together have enough space.
func TestKeyedMallocAdvice(t *testing.T) {
	h := newCompanies(0, false).heap(t)
	for i, helps := range []bool{true, false} {
		_, err := h.Idempotent(message.ClientID{byte(i + 1)}).Malloc(t.Context(), spanSize)
		if message.CodeOf(err) != message.OutOfMemory || strings.Contains(err.Error(), "without the key") != helps {
			t.Errorf("with a key: %v", err)
		}
		if _, err := h.Malloc(t.Context(), spanSize); (err == nil) != helps {
			t.Fatalf("without a key: %v", err)
		}
		for err = nil; err == nil; {
			_, err = h.Malloc(t.Context(), spanSize)
		}
	}
}
