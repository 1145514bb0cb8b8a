package certs

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dmalloc/message"
)

// NodesIn returns the nodes whose certificate and key are in a directory, sorted by ID. It does not open the files, which may be
// corrupt or expired.
func NodesIn(dir string) []message.NodeID {
	var nodes []message.NodeID
	entries, _ := os.ReadDir(dir) // an unreadable directory counts as empty; Load reports the error
	for _, e := range entries {
		// Look for the files node-N.crt, and then for the key of each.
		name, _ := strings.CutSuffix(e.Name(), ".crt")
		id, ok := Role(name).node()
		if !ok || e.Name() != Node(id).certificate() {
			continue
		}
		if _, err := os.Stat(filepath.Join(dir, Node(id).key())); err == nil {
			nodes = append(nodes, id)
		}
	}
	slices.SortFunc(nodes, cmp.Compare[message.NodeID])
	return nodes
}
