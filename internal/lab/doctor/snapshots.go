package doctor

import (
	"fmt"

	"dmalloc/message"
)

// snapshotStores checks the snapshot stores in the data directory. Damaged snapshots are only a warning, since they do not prevent a start.
func snapshotStores(f Facts) (out []Finding) {
	const check = "snapshots"
	var bytes uint64
	snapshots, unread, busy := 0, 0, 0
	for _, a := range f.SnapshotStores {
		bytes += a.Bytes
		snapshots, unread = max(snapshots, a.Snapshots), unread+a.Snapshots-a.Read
		switch {
		case a.Busy:
			busy++
		case a.Broken || a.Damaged > 0:
			problem := a.Err
			if a.Damaged > 0 {
				problem = counted(a.Damaged, "chunk is", "chunks are") + " damaged"
			}
			out = append(out, finding(check, Warn, "keep this directory, start the cluster, and run `snap check` to repair the snapshots from other nodes", "%s: %s", a.Dir, problem))
		case a.Err != "":
			out = append(out, finding(check, Fail, "make the directory and its files readable and writable for the user who starts the cluster", "cannot read %s: %s", a.Dir, a.Err))
		}
	}
	if d := f.Disk; d != nil && d.Total > 0 && d.Free < LittleDisk && bytes > d.Free {
		out = append(out, finding(check, Warn, "remove old snapshots with `snap rm`; a new snapshot needs at least "+message.SizeText(LittleDisk)+" of free space", "snapshots use %s, and only %s is free", message.RoughSize(bytes), message.RoughSize(d.Free)))
	}
	if len(out) > 0 || len(f.SnapshotStores) == 0 {
		return out
	}
	if busy > 0 {
		return append(out, finding(check, Pass, "", "not checked, because the cluster is running; use `snap check` instead"))
	}
	says := fmt.Sprintf("%s on the disks of %s, %s", counted(snapshots, "snapshot", "snapshots"), plural(len(f.SnapshotStores)), message.RoughSize(bytes))
	if unread > 0 {
		return append(out, finding(check, Pass, "", "%s; only some were checked before the time limit (`snap check` checks all of them)", says))
	}
	return append(out, finding(check, Pass, "", "%s, all intact", says))
}

func counted(n int, one, more string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, more)
}
