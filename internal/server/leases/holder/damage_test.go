package holder

import (
	"log/slog"
	"strings"
	"testing"

	"dmalloc/internal/core/integrity"
	"dmalloc/internal/core/leases/cache"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// mutedHost is a node that can only log. An attempt to send a message panics.
type mutedHost struct {
	service.Host
	log strings.Builder
}

func (h *mutedHost) Log() *slog.Logger { return slog.New(slog.NewTextHandler(&h.log, nil)) }

// CACHE10
func TestDamagedPieceIsNotWrittenBack(t *testing.T) {
	host := &mutedHost{}
	piece := cache.DirtyRange{Company: 1, Address: message.HeapBase, Data: []byte("balance=9000"), Damaged: true}
	if outcome := New(host, Config{}).writeBack(t.Context(), piece); outcome != cache.Fenced {
		t.Errorf("the outcome is %d, want Fenced, which reports the bytes as lost", outcome)
	}
	if !strings.Contains(host.log.String(), integrity.DamagedCopy) {
		t.Errorf("the log has %q", host.log.String())
	}
}
