package main

// This file is for the release of format 5.

import (
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

func admits(m *message.Message, format int) bool {
	supported := format >= logsMore || beyond(m) == ""
	return m.Company == 0 || (supported && company.Precheck(m) == nil)
}

func checksum(s *company.Snapshot) string { return s.Tree().Sums(0, 0).Root }

func recoverCompany(c *company.Company, firstIndex uint64) { c.Renew(firstIndex) }

func heapSnapshotRoots(a *company.Applied) (roots []string) {
	for _, cut := range a.Cuts {
		root, _, err := cut.Draw(image.NewShelf(), new(company.Drawn))
		check(err)
		roots = append(roots, root.String())
	}
	return roots
}
