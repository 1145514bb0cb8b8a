//go:build long

package main

import (
	"testing"

	"dmalloc/internal/core/observe/health"
)

func TestStatusWaitsForNodesThatCatchUp(t *testing.T) {
	r := health.Report{State: health.Healthy, Nodes: []health.Node{{}, {CatchingUp: true}}}
	if once, waiting := statusOf(r, false), statusOf(r, true); once != exitOK || waiting != exitDegraded {
		t.Errorf("exit status %d, and %d with --wait; want %d and %d", once, waiting, exitOK, exitDegraded)
	}
}
