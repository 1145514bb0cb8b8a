//go:build long

package e2e

import (
	"testing"
)

func TestTutorial(t *testing.T) {
	playAtTerminal(t, "docs/tutorial.md")
}
