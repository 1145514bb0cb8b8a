package cluster

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"dmalloc/message"
)

// The files of all nodes cannot be opened without cluster.json, which is one small file on one machine. So each node's
// directory holds a copy. The warden of its host writes it, and a start without cluster.json takes the copy that is furthest.

// save keeps the launcher's books, here and in the copies. l.mu is held.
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

// copy is what the nodes' directories are to hold: nothing for a cluster that is temporary or that never ran, for its next
// start may ask for something else.
func (l *Launcher) stateCopy() string {
	if l.store.dir == "" || !l.state.Formed {
		return ""
	}
	return string(l.state.encode())
}

// keepCopy puts a copy with the files of each node that was started here.
func (h *hostAgent) updateCopies(req agentRequest) (agentReport, error) {
	h.stateCopy = req.Copy
	for _, c := range h.nodes {
		h.writeCopy(c.cmd.Dir)
	}
	return agentReport{}, nil
}

// putCopy writes the copy into a node's directory. There are others, so nobody waits for the disk, and no failure matters.
func (h *hostAgent) writeCopy(dir string) {
	path := filepath.Join(dir, clusterFile)
	if h.stateCopy != "" && os.WriteFile(path+".tmp", []byte(h.stateCopy), 0o600) == nil {
		_ = os.Rename(path+".tmp", path)
	}
}

// copies are those in the nodes' directories below dir that can be read, the newest file first.
func readCopies(dir string) (all []*clusterState, paths []string) {
	found, _ := filepath.Glob(filepath.Join(dir, "node-*", clusterFile)) // the pattern is good
	written := map[string]int64{}
	for _, path := range found {
		if info, err := os.Stat(path); err == nil {
			written[path] = info.ModTime().UnixNano()
		}
	}
	slices.SortStableFunc(found, func(a, b string) int { return cmp.Compare(written[b], written[a]) })
	for _, path := range found {
		if _, err := strconv.Atoi(strings.TrimPrefix(filepath.Base(filepath.Dir(path)), "node-")); err != nil {
			continue // files that were moved aside
		}
		b, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		if k, err := decodeState(dir, path, b); err == nil {
			all, paths = append(all, k), append(paths, path)
		}
	}
	return all, paths
}

// copied is what the copies know of the cluster in a directory, nil if there is none.
func newestCopy(dir string) *clusterState {
	all, _ := readCopies(dir)
	if len(all) == 0 {
		return nil
	}
	return slices.MaxFunc(all, func(a, b *clusterState) int { return slices.Compare(a.logicalVersion(), b.logicalVersion()) })
}

// progress grows with each change of the books, so that copies can be compared without a clock: the first number that
// differs decides.
func (k *clusterState) logicalVersion() []int {
	incarnations, formed, known := 0, 0, 0
	for _, n := range k.Incarnations {
		incarnations += int(n)
	}
	for _, a := range k.Added {
		incarnations += int(a.Incarnation)
		if a.Formed {
			formed++
		}
		if a.ID != message.NoNode {
			known++
		}
	}
	return []int{k.Settings.Version, len(k.Gone), len(k.Added), known, formed, len(k.Leaving), incarnations, -len(k.Lost)}
}

// foreign refuses a directory with the files of another cluster: that cluster.json is missing here does not make them free.
func checkSameCluster(dir, cluster, host string) error {
	all, paths := readCopies(dir)
	for i, k := range all {
		if k.Settings.Cluster != cluster {
			return message.Errorf(message.InvalidArgument, "%s on host %s contains the files of another cluster (%s); to start that cluster, copy %s from that host into the local data directory; otherwise choose another directory",
				dir, host, k.Settings.Cluster, paths[i])
		}
	}
	return nil
}
