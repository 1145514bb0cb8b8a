package audit

import (
	"testing"

	"dmalloc/internal/core/observe/trace"
)

func TestOnlyTheStartOfATraceIsLogged(t *testing.T) {
	first, later := trace.Cursor{}, trace.Cursor{Run: 7}
	if !isAdministrative(first.Request(false)) || isAdministrative(later.Request(false)) {
		t.Error("the first request must be logged, and no later one")
	}
}
