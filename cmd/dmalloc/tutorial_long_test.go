//go:build long

package main

import (
	"testing"
)

func TestTutorial(t *testing.T) {
	playAtTerminal(t, "docs/tutorial.md")
}
