//go:build race

package testcluster

import (
	"flag"
	"testing"
)

// Under the race detector one cluster keeps the processors busy, and more would starve each other's elections. An explicit
// -parallel has priority, because flags are parsed later.
func init() {
	testing.Init()
	_ = flag.Set("test.parallel", "1")
}
