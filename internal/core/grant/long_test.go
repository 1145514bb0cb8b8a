//go:build long

package grant

import "testing"

func TestLongHistories(t *testing.T) { playSeeds(t, 1500) }
