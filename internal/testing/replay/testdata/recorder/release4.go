package main

// This file is for the release of format 4.

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

func admits(m *message.Message, _ int) bool {
	if m.Op == message.SNAP { // it has a number already, but a node has no handler for it
		return false
	}
	return m.Company == 0 || malformed(m) == ""
}

func checksum(s *company.Snapshot) string { return s.Tree().Sums(0, 0).Root }

// recoverCompany has nothing to renew, because this release has neither keys nor mappings.
func recoverCompany(*company.Company, uint64) {}

// heapSnapshotRoots finds none, because this release has no heap snapshots.
func heapSnapshotRoots(*company.Applied) []string { return nil }
