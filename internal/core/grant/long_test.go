//go:build long

package grant

import "testing"

func TestLongHistories(t *testing.T) { runHistories(t, 1500) }
