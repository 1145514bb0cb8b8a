//go:build planted

package main

import (
	"fmt"
	"os"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/launcher"
	"dmalloc/internal/server/company/logfile"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/registers/quorum/disk"
	"dmalloc/internal/transport"
	"dmalloc/node"
)

// A build with the tag planted enables the bug that DMALLOC_PLANT names, in the launcher's clients and in all its nodes, which inherit the
// variable. Its purpose is to show that a drill finds the bug.
func init() {
	name := os.Getenv("DMALLOC_PLANT")
	if name == "" || owner.Plant(name) || node.Plant(name) || company.Plant(name) || transport.Plant(name) || client.Plant(name) || launcher.Plant(name) ||
		logfile.Plant(name) || disk.Plant(name) {
		return
	}
	if err := registers.Plant(name); err != nil {
		fmt.Fprintf(os.Stderr, "dmalloc: unknown planted bug DMALLOC_PLANT=%s: expected one of %v\n", name, slices.Concat(owner.Plants(), node.Plants(), company.Plants(), transport.Plants(), client.Plants(), launcher.Plants(), logfile.Plants(), disk.Plants(), registers.Plants()))
		os.Exit(exitUsage)
	}
}
