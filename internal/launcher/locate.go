package launcher

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"dmalloc/message"
)

// Hosts may be renamed between two starts, because a node is identified by its files and not by its host. cluster.json keeps the
// original host names, because nodes compute the initial directory from them. The hostfile gives the current names. Where those
// differ, the host agents confirm that the nodes' files are really there.

// assignFounders returns where a hostfile places the n nodes that a cluster is or was created with, by ID. found is nil for a new
// cluster. The slots of founders that have been removed may be missing from the hostfile, as when a broken host was retired.
func assignFounders(hosts []Host, n int, found *clusterState) ([]string, error) {
	all, err := Assign(hosts, n)
	if found == nil || found.removedFounders() == 0 {
		return all, err
	}

	remaining := slices.DeleteFunc(found.ids(), func(id message.NodeID) bool { return int(id) >= n })
	compact := slices.Clone(found.Hosts)
	if len(remaining) > 0 {
		slots, err := Assign(hosts, len(remaining))
		if err != nil {
			return nil, err
		}
		for i, id := range remaining {
			compact[id] = slots[i]
		}
	}

	// Take the reading that moves fewer nodes. confirmHosts checks those that it does move.
	moved := func(assigned []string) (count int) {
		for _, id := range remaining {
			if machineKey(assigned[id]) != machineKey(found.Hosts[id]) {
				count++
			}
		}
		return count
	}
	if err != nil || moved(compact) < moved(all) {
		return compact, nil
	}
	return all, nil
}

// locate returns the host of each node. assigned is where the hostfile places the nodes that the cluster was created with.
func (l *Launcher) locate(ctx context.Context, assigned []string) (map[message.NodeID]string, error) {
	// Begin with the hosts that cluster.json records. machineKey is equal for all names of one machine.
	hosts := map[message.NodeID]string{}
	names := map[string]string{} // by machine: each has one host agent, and so one name
	for _, id := range l.state.ids() {
		hosts[id] = l.state.host(id)
		names[machineKey(hosts[id])] = hosts[id]
	}
	// canonicalName returns the name that is already in use for a host's machine. If there is none, host becomes that name.
	canonicalName := func(host string) string {
		names[machineKey(host)] = cmp.Or(names[machineKey(host)], host)
		return names[machineKey(host)]
	}

	// The founders (the nodes that the cluster was created with) are where the hostfile places them.
	var founders []message.NodeID
	renamed := map[string]string{} // the new name of each renamed host, by the machineKey of its original name
	for _, id := range l.state.ids() {
		if l.state.findAdded(id) != nil {
			continue
		}
		founders = append(founders, id)
		if old := machineKey(hosts[id]); old != machineKey(assigned[id]) {
			hosts[id] = canonicalName(assigned[id])
			renamed[old] = hosts[id]
		}
	}
	if len(renamed) > 0 {
		if err := l.confirmHosts(ctx, founders, hosts); err != nil {
			return nil, err
		}
	}

	// Nodes that were added later have to be searched for.
	var listed []string
	for _, h := range l.cfg.Hosts {
		listed = append(listed, canonicalName(h.Name))
	}
	for i := range l.state.Added {
		a := &l.state.Added[i]
		if a.ID == message.NoNode { // an unfinished addition, which has no node yet
			continue
		}
		host, err := l.locateAdded(ctx, a, renamed[machineKey(a.Host)], listed)
		if err != nil {
			return nil, err
		}
		l.mu.Lock()
		a.Host = host
		hosts[a.ID] = host
		l.mu.Unlock()
	}
	return hosts, nil
}

// confirmHosts refuses a hostfile that places the founders on hosts that do not have their files. hosts has their new places, and
// l.state.Hosts their original ones.
//
// There is one exception, for machines that are down or were replaced with empty ones. Their nodes need `revive`, which works only
// in a running cluster. So a node may lack its files if no other host has them, its new host runs the same nodes as the old one,
// and only a minority of the founders lack their files.
func (l *Launcher) confirmHosts(ctx context.Context, founders []message.NodeID, hosts map[message.NodeID]string) error {
	var used []string
	for _, id := range founders {
		used = append(used, hosts[id])
	}

	// The host agents report which nodes' files they have. A cluster that has never run (not Formed) has no files to look for.
	if l.state.Formed {
		if err := l.startAgents(ctx, used); err != nil {
			return err
		}
	}

	hasFiles := func(id message.NodeID) bool { return l.hasFilesOf(hosts[id], id) }
	missing := slices.DeleteFunc(slices.Clone(founders), hasFiles)
	for _, id := range missing {
		old := l.state.Hosts[id]
		if machineKey(old) == machineKey(hosts[id]) {
			continue // its host has not changed, so the hostfile is not at fault
		}

		holder := slices.IndexFunc(used, func(host string) bool { return l.hasFilesOf(host, id) })
		if holder >= 0 {
			return message.Errorf(message.InvalidArgument,
				"the files of node %s are on host %s, but the hostfile places the node on %s; list the hosts in their original order, with the same slots",
				id, used[holder], hosts[id])
		}

		// A host was replaced one for one if the node shares it with the same nodes as before.
		regrouped := slices.ContainsFunc(founders, func(other message.NodeID) bool {
			togetherNow := hosts[other] == hosts[id]
			togetherBefore := machineKey(l.state.Hosts[other]) == machineKey(old)
			return togetherNow != togetherBefore
		})
		minority := 2*len(missing) < len(founders)
		if minority && !regrouped {
			continue
		}
		if err := l.whyUnreachable(hosts[id]); err != nil {
			return message.Errorf(message.InvalidArgument,
				"node %s was created on host %s, and the hostfile places it on %s, where its files cannot be checked: %v",
				id, old, hosts[id], err)
		}
		return message.Errorf(message.InvalidArgument,
			"node %s was created on host %s, and its files are not on %s, where the hostfile places it; use a hostfile that lists the cluster's hosts in their original order, or choose another directory",
			id, old, hosts[id])
	}
	return nil
}

// locateAdded finds the host of a node that `node add` started, which has no fixed place in the hostfile. renamed is the new
// name of its last host, or "" if that is unknown. listed has the hosts in the hostfile.
func (l *Launcher) locateAdded(ctx context.Context, a *addedNode, renamed string, listed []string) (string, error) {
	if renamed != "" && l.hasFilesOf(renamed, a.ID) {
		return renamed, nil
	}
	isLastHost := func(host string) bool { return machineKey(host) == machineKey(a.Host) }
	if slices.ContainsFunc(listed, isLastHost) {
		return a.Host, nil
	}
	if renamed != "" {
		return renamed, nil // the host was renamed, and the node has lost its files
	}

	// The hostfile does not list the node's last host, but `node add HOST` does not require that.
	if err := l.startAgents(ctx, []string{a.Host}); err != nil || l.whyUnreachable(a.Host) == nil {
		return a.Host, err
	}

	// That host is unreachable. Accept a listed host if it is the only one that has the node's files.
	_ = l.startAgents(ctx, listed) // a host that fails holds nothing
	holders := map[string]bool{}
	for _, host := range listed {
		if l.hasFilesOf(host, a.ID) {
			holders[host] = true
		}
	}
	if len(holders) != 1 {
		return a.Host, nil // the node stays dead until that host is back
	}
	return slices.Collect(maps.Keys(holders))[0], nil
}

// whyUnreachable returns why a host's agent could not be started, or nil if it runs or has not been tried.
func (l *Launcher) whyUnreachable(host string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.unreachable[host]
}

// hasFilesOf reports whether a host had a node's files when its host agent started.
func (l *Launcher) hasFilesOf(host string, id message.NodeID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Contains(l.stored[host], id)
}

// storedNodes lists the nodes that have files in a data directory.
func storedNodes(root string) (ids []message.NodeID) {
	entries, _ := os.ReadDir(root) // starting a node reports the error
	for _, e := range entries {
		digits, isNode := strings.CutPrefix(e.Name(), "node-")
		id, err := strconv.ParseUint(digits, 10, 16)
		if !isNode || err != nil {
			continue
		}
		if hasNodeFiles(filepath.Join(root, e.Name())) {
			ids = append(ids, message.NodeID(id))
		}
	}
	return ids
}

// hasNodeFiles reports whether a node has written to its directory.
func hasNodeFiles(dir string) bool {
	names, err := dataFiles(dir)
	isNodeData := func(name string) bool { return name != clusterFile }
	return err == nil && slices.ContainsFunc(names, isNodeData)
}
