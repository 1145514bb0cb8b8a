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
	var m membership
	if b, err := os.ReadFile(filepath.Join(dir, membershipFile)); err != nil || text.UnmarshalJSON(b, &m) != nil {
		return "", nil, false
	}
	if i := slices.IndexFunc(m.Nodes, func(n message.Node) bool { return n.ID == m.ID && n.Address != "" }); i >= 0 {
		addresses = append(addresses, m.Nodes[i].Address)
	}
	return m.Settings.Cluster, append(addresses, m.Known...), true
}
