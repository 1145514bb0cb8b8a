//go:build long

package coherence

import "testing"

func TestLongHistories(t *testing.T) { runHistories(t, 1500) }
