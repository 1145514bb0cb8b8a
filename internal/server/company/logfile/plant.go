//go:build planted

package logfile

import (
	"sync/atomic"

	"github.com/lni/vfs"
)

// plantedUnsynced is an injected bug: a log is written, but no longer synced. Only a power failure shows it.
var plantedUnsynced bool

// Plant gives every log of this process the named bug, and reports whether the name is known. It is called before anything runs.
func Plant(name string) bool {
	plantedUnsynced = name == "unsynced-log"
	return plantedUnsynced
}

// Plants are the names that Plant knows.
func Plants() []string { return []string{"unsynced-log"} }

// unsyncedLog skips all syncs but the first few. Those persist the company's bootstrap, without which its node would refuse to
// start.
type unsyncedLog struct {
	vfs.File
	syncs atomic.Int64
}

func unsynced(f vfs.File) vfs.File { return &unsyncedLog{File: f} }

func (f *unsyncedLog) Sync() error {
	if f.syncs.Add(1) > 32 {
		return nil
	}
	return f.File.Sync()
}
