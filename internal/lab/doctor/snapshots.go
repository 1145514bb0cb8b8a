package doctor

import (
	"fmt"

	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// snapshotStores checks the snapshot stores in the data directory. Damaged snapshots are only a warning, since they do not prevent a start.
func snapshotStores(f Facts) (out []Finding) {
	const check = "snapshots"
	var (
		bytes     uint64 // of all stores
		snapshots int    // in the store that has the most
		unread    int    // snapshots that were not checked before the time limit
		busy      int    // stores of running nodes
	)
	for _, store := range f.SnapshotStores {
		bytes += store.Bytes
		snapshots = max(snapshots, store.Snapshots)
		unread += store.Snapshots - store.Read

		switch {
		case store.Busy:
			busy++
		case store.Broken || store.Damaged > 0:
			problem := store.Err
			if store.Damaged > 0 {
				problem = plural.Count(store.Damaged, "chunk") + plural.Choose(store.Damaged, " is damaged", " are damaged")
			}
			const advice = "keep this directory, start the cluster, and run `snap check` to repair the snapshots from other nodes"
			out = append(out, finding(check, Warn, advice, "%s: %s", store.Dir, problem))
		case store.Err != "":
			const advice = "make the directory and its files readable and writable for the user who starts the cluster"
			out = append(out, finding(check, Fail, advice, "cannot read %s: %s", store.Dir, store.Err))
		}
	}

	d := f.Disk
	lowOnSpace := d != nil && d.Total > 0 && d.Free < LittleDisk
	if lowOnSpace && bytes > d.Free {
		advice := "remove old snapshots with `snap rm`; a new snapshot needs at least " + message.SizeText(LittleDisk) + " of free space"
		out = append(out, finding(check, Warn, advice,
			"snapshots use %s, and only %s is free", message.RoughSize(bytes), message.RoughSize(d.Free)))
	}
	if len(out) > 0 || len(f.SnapshotStores) == 0 {
		return out
	}

	// No problem was found. Say how much was checked.
	if busy > 0 {
		return append(out, finding(check, Pass, "", "not checked, because the cluster is running; use `snap check` instead"))
	}
	says := fmt.Sprintf("%s on the disks of %s, %s",
		plural.Count(snapshots, "snapshot"), plural.Count(len(f.SnapshotStores), "node"), message.RoughSize(bytes))
	if unread > 0 {
		return append(out, finding(check, Pass, "",
			"%s; only some were checked before the time limit (`snap check` checks all of them)", says))
	}
	return append(out, finding(check, Pass, "", "%s, all intact", says))
}
