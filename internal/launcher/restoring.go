package launcher

import (
	"errors"
	"io/fs"
	"path/filepath"

	"dmalloc/message"
)

// Restored records that a restore (Config.Restoring) has finished. Until then, a later start refuses the cluster's files.
func (l *Launcher) Restored() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state.Restoring = false
	return l.save()
}

// moveUnfinished moves aside the node directories of an unfinished restore. It does not delete them, because a client may have
// written to those nodes. The new names do not begin with "node-", so `dmalloc snap salvage`, which recovers data from node
// directories, does not mix them with the new cluster.
func moveUnfinished(root string) error {
	for _, id := range storedNodes(root) {
		name := "node-" + id.String()
		_, err := moveAside(filepath.Join(root, name), filepath.Join(root, "unfinished-"+name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // another host that shares the file system may have moved it already
			return message.Errorf(message.InvalidArgument, "cannot move the files of an unfinished restore aside: %v; choose another directory", err)
		}
	}
	return nil
}
