package main

// This file is for the release of format 3.

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

func admits(m *message.Message, _ int) bool {
	switch m.Op {
	case message.SNAP, message.RECOVER, message.RUN, message.CLAIM, message.SETTLE:
		return false // they have a number already, but a node has no handler for them
	}
	return m.Company == 0 || malformed(m) == ""
}

func checksum(s *company.Snapshot) string { return s.Tree().Sums(0, 0).Root }

func recoverCompany(*company.Company, uint64) { panic("this release cannot recover a company") }

// heapSnapshotRoots finds none, because this release has no heap snapshots.
func heapSnapshotRoots(*company.Applied) []string { return nil }
