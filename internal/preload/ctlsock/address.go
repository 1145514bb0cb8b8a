//go:build unix

package ctlsock

import (
	"os"
	"slices"
)

func addressPath(path string) string { return path + ".address" }

// SetAddress publishes the node's message address beside its socket, so that a client can find the node without starting mapd.
func (p *Activator) SetAddress(address string) {
	if p == nil {
		return
	}
	if old, _ := os.ReadFile(addressPath(p.path)); string(old) != address {
		_ = os.WriteFile(addressPath(p.path), []byte(address), 0o600) // without it, the client asks the user for an address
	}
}

// Clusters returns the clusters that have a node of this user on this machine, by ID. They are the ones among which Find chooses. Each
// comes with the message addresses of its local nodes, in the order of node IDs.
func Clusters() map[string][]string {
	all := map[string][]string{}
	for cluster, nodes := range listening("") {
		all[cluster] = nil // list the cluster even if none of its nodes has published an address
		slices.Sort(nodes)
		for _, node := range slices.Compact(nodes) {
			path := addressPath(Path(cluster, node))
			if address, _ := os.ReadFile(path); len(address) > 0 {
				all[cluster] = append(all[cluster], string(address))
			}
		}
	}
	return all
}
