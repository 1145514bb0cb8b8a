//go:build long && !race

package integration_test

import (
	"testing"

	"dmalloc/internal/testing/matrix"
)

func TestSnapshotClientCrashesAfterEachWrite(t *testing.T) {
	matrix.CrashSnapshotClientAfterEachWrite(t)
}
