//go:build long

package integration_test

import "testing"

func TestPackedTablesFillOneHost(t *testing.T) { fillWithTables(t, runOnOneHost) }
