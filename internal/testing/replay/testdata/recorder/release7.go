package main

// This file is for the releases from format 7 on.

import (
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

func admits(m *message.Message, format int) bool {
	needed, _ := formatFor(m)
	return format >= needed && (m.Company == 0 || company.Precheck(m) == nil)
}

func checksum(s *company.Snapshot) string {
	tree, err := s.Tree(func(int) error { return nil })
	check(err)
	return tree.Sums(0, 0).Root
}

func recoverCompany(c *company.Company, firstIndex uint64) {
	c.Renew(firstIndex)
	c.NoteLostReplies()
}

func heapSnapshotRoots(a *company.Applied) (roots []string) {
	for _, cut := range a.Cuts {
		root, _, err := cut.WriteChunks(image.NewMemStore(), new(company.ChunkCache))
		check(err)
		roots = append(roots, root.String())
	}
	return roots
}
