package main

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"dmalloc/cmd/internal/running"
	"dmalloc/internal/server/company/owner"
)

// A node embedded in a process is a working cluster.
func TestEmbeddedNode(t *testing.T) {
	owner.LogTo(slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	heap, end, err := running.StartEmbeddedNode(ctx, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer end()
	a, err := heap.Malloc(ctx, 16)
	if err != nil {
		t.Fatal(err)
	}
	if err := heap.ReadAt(ctx, make([]byte, 16), a.Address); err != nil {
		t.Fatal(err)
	}
}
