//go:build long

package e2e

import (
	"os"

	"golang.org/x/sys/unix"
)

// enterNetwork moves the calling thread into a network namespace.
func enterNetwork(ns *os.File) error { return unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET) }
