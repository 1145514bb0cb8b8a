//go:build race

package node

import (
	"flag"
	"testing"
)

// Under the race detector one cluster at a time keeps the processors busy.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "1")
	m.Run()
}
