package launcher

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/sys/atomicfile"
	"dmalloc/message"
)

// No node's files can be opened without cluster.json, which is a single small file on one machine. The host agents therefore
// write a copy of it into each node's directory. If the original is missing or corrupt, the launcher starts from the newest copy.

// save writes the launcher's state to cluster.json, and sends copies to the host agents. l.mu is held.
func (l *Launcher) save() error {
	if err := l.store.save(&l.state); err != nil {
		return err
	}
	if c := l.stateCopy(); c != "" {
		for _, a := range l.agents {
			a.send(agentRequest{Do: opCopy, Copy: c})
		}
	}
	return nil
}

// stateCopy returns the contents of the copies. It returns "" for a temporary cluster, and for one that has never run, because
// that may still be started with other settings.
func (l *Launcher) stateCopy() string {
	if l.store.dir == "" || !l.state.Formed {
		return ""
	}
	return string(l.state.encode())
}

// updateCopies writes a new copy into the directory of each node that this host agent has started.
func (h *hostAgent) updateCopies(req agentRequest) (agentReport, error) {
	h.stateCopy = req.Copy
	for _, c := range h.nodes {
		h.writeCopy(c.cmd.Dir) // a node's working directory is its data directory
	}
	return agentReport{}, nil
}

// writeCopy writes the copy into a node's directory. It does not sync and ignores errors, because there are other copies.
func (h *hostAgent) writeCopy(dir string) {
	if h.stateCopy == "" {
		return
	}
	path := filepath.Join(dir, clusterFile)
	_ = atomicfile.WriteFile(os.OpenFile, path, []byte(h.stateCopy), atomicfile.Options{NoSync: true})
}

// readCopies returns the readable copies in the node directories under dir, most recently modified first.
func readCopies(dir string) (all []*clusterState, paths []string) {
	found, _ := filepath.Glob(filepath.Join(dir, "node-*", clusterFile)) // the pattern is valid
	written := map[string]int64{}
	for _, path := range found {
		if info, err := os.Stat(path); err == nil {
			written[path] = info.ModTime().UnixNano()
		}
	}
	slices.SortStableFunc(found, func(a, b string) int { return cmp.Compare(written[b], written[a]) })

	for _, path := range found {
		nodeDir := filepath.Base(filepath.Dir(path))
		if _, err := strconv.Atoi(strings.TrimPrefix(nodeDir, "node-")); err != nil {
			continue // files that were moved aside, such as node-3.lost-1
		}
		b, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		if state, err := decodeState(dir, path, b); err == nil {
			all = append(all, state)
			paths = append(paths, path)
		}
	}
	return all, paths
}

// newestCopy returns the most advanced copy under dir, or nil if there is none.
func newestCopy(dir string) *clusterState {
	all, _ := readCopies(dir)
	if len(all) == 0 {
		return nil
	}
	return slices.MaxFunc(all, func(a, b *clusterState) int {
		return slices.Compare(a.logicalVersion(), b.logicalVersion())
	})
}

// logicalVersion returns a vector that increases lexicographically with each change of membership, incarnations or format. It
// orders copies without relying on clocks.
func (k *clusterState) logicalVersion() []int {
	// Added lists the nodes that were added after creation. Such a node is admitted when it gets an ID, and formed once it has
	// been ready. Leaving, Gone and Lost list the nodes that are being removed, have been removed, and are being wiped.
	var incarnations, formed, admitted int
	for _, n := range k.Incarnations {
		incarnations += int(n)
	}
	for _, a := range k.Added {
		incarnations += int(a.Incarnation)
		if a.Formed {
			formed++
		}
		if a.ID != message.NoNode {
			admitted++
		}
	}

	// The order matters: a change that decreases an element also increases an earlier one. A completed removal, for example,
	// shortens Added and Leaving, but lengthens Gone.
	return []int{
		k.Settings.Version, // the data format
		len(k.Gone),
		len(k.Added),
		admitted,
		formed,
		len(k.Leaving),
		incarnations,
		-len(k.Lost), // a wipe that finishes shortens this list
	}
}

// checkSameCluster returns an error if dir contains the node files of another cluster. A missing cluster.json does not mean that
// the files may be reused. If fresh is set, a restore is starting again, and may replace the files of an unfinished one.
func checkSameCluster(dir, cluster, host string, fresh bool) error {
	all, paths := readCopies(dir)
	for i, state := range all {
		replaceable := fresh && state.Restoring
		if state.Settings.Cluster != cluster && !replaceable {
			return message.Errorf(message.InvalidArgument,
				"%s on host %s contains the files of another cluster (%s); to start that cluster, copy %s from that host into the local data directory; otherwise choose another directory",
				dir, host, state.Settings.Cluster, paths[i])
		}
	}
	return nil
}
