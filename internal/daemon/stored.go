package daemon

import (
	"os"
	"path/filepath"
	"slices"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// StoredCluster returns the cluster that a standalone node's directory belongs to, and the last known addresses of its
// nodes, the node's own first. ok is false for any other directory. A node that is still waiting for its peers has no addresses.
func StoredCluster(dir string) (id string, addresses []string, ok bool) {
	b, err := os.ReadFile(filepath.Join(dir, membershipFile))
	if err != nil {
		return "", nil, false
	}
	var m membership
	if err := text.UnmarshalJSON(b, &m); err != nil {
		return "", nil, false
	}

	isOwnAddress := func(n message.Node) bool { return n.ID == m.ID && n.Address != "" }
	if i := slices.IndexFunc(m.Nodes, isOwnAddress); i >= 0 {
		addresses = append(addresses, m.Nodes[i].Address)
	}
	return m.Settings.Cluster, append(addresses, m.Known...), true
}
