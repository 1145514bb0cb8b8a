package integration_test

import (
	"testing"

	"dmalloc/internal/testing/matrix"
)

func TestSnapshotIsRemovedBetweenListingAndReading(t *testing.T) {
	matrix.RemoveSnapshotBetweenListingAndReading(t)
}

func TestUnreadableSnapshotOfAWorkloadIsAFinding(t *testing.T) {
	matrix.DamageSnapshotOfAWorkload(t)
}
