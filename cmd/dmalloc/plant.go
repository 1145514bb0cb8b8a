//go:build planted

package main

import (
	"fmt"
	"os"

	"dmalloc/internal/daemon"
)

// A build with the tag planted enables the bug that DMALLOC_PLANT names, in the launcher's clients and in all its nodes, which
// inherit the variable. Its purpose is to show that a drill finds the bug.
func init() {
	if err := daemon.Plant(os.Getenv("DMALLOC_PLANT")); err != nil {
		fmt.Fprintf(os.Stderr, "dmalloc: %v\n", err)
		os.Exit(exitUsage)
	}
}
