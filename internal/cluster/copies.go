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
	if err := l.store.save(&l.kept); err != nil {
		return err
	}
	if c := l.copy(); c != "" {
		for _, a := range l.agents {
			a.tell(order{Do: doCopy, Copy: c})
		}
	}
	return nil
}

// copy is what the nodes' directories are to hold: nothing for a cluster that is temporary or that never ran, for its next
// start may ask for something else.
func (l *Launcher) copy() string {
	if l.store.dir == "" || !l.kept.Formed {
		return ""
	}
	return string(l.kept.encode())
}

// keepCopy puts a copy with the files of each node that was started here.
func (w *warden) keepCopy(o order) (report, error) {
	w.copy = o.Copy
	for _, c := range w.nodes {
		w.putCopy(c.cmd.Dir)
	}
	return report{}, nil
}

// putCopy writes the copy into a node's directory. There are others, so nobody waits for the disk, and no failure matters.
func (w *warden) putCopy(dir string) {
	path := filepath.Join(dir, clusterFile)
	if w.copy != "" && os.WriteFile(path+".tmp", []byte(w.copy), 0o600) == nil {
		_ = os.Rename(path+".tmp", path)
	}
}

// copies are those in the nodes' directories below dir that can be read, the newest file first.
func copies(dir string) (all []*kept, paths []string) {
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
		if k, err := decodeKept(dir, path, b); err == nil {
			all, paths = append(all, k), append(paths, path)
		}
	}
	return all, paths
}

// copied is what the copies know of the cluster in a directory, nil if there is none.
func copied(dir string) *kept {
	all, _ := copies(dir)
	if len(all) == 0 {
		return nil
	}
	return slices.MaxFunc(all, func(a, b *kept) int { return slices.Compare(a.progress(), b.progress()) })
}

// progress grows with each change of the books, so that copies can be compared without a clock: the first number that
// differs decides.
func (k *kept) progress() []int {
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
func foreign(dir, cluster, host string) error {
	all, paths := copies(dir)
	for i, k := range all {
		if k.Settings.Cluster != cluster {
			return message.Errorf(message.InvalidArgument, "%s on host %s contains the files of another cluster (%s); to start that cluster, copy %s from that host into the local data directory; otherwise choose another directory",
				dir, host, k.Settings.Cluster, paths[i])
		}
	}
	return nil
}
