package logfile

import (
	"path/filepath"

	"github.com/lni/vfs"
)

// bulkStep is how much of a bulk file may be unsynced. Syncing gigabytes at once would delay the syncs of the logs on the same disk
// for seconds, and with them every write and heartbeat.
const bulkStep = 8 << 20

// bulkFile syncs itself whenever its size passes a multiple of bulkStep.
type bulkFile struct {
	vfs.File
	size int64
}

// wrapBulk wraps a file that was opened for writing, if it is a bulk file. file and err are the results of opening it.
func (f *filesystem) wrapBulk(path string, file vfs.File, err error) (vfs.File, error) {
	if err != nil || !f.o.Bulk(path) {
		return file, err
	}
	b := &bulkFile{File: file}
	if info, err := file.Stat(); err == nil { // a failure is harmless: the syncs then happen at other offsets
		b.size = info.Size()
	}
	return b, nil
}

func (b *bulkFile) Write(p []byte) (int, error) {
	n, err := b.File.Write(p)
	before := b.size
	b.size += int64(n)
	passedStep := b.size/bulkStep > before/bulkStep
	if err == nil && passedStep {
		err = b.Sync()
	}
	return n, err
}

// RemoveAll removes a directory, but frees the space of its large bulk files in the background. Freeing takes about a second for
// a few gigabytes, and Dragonboat removes an old snapshot while it holds a lock that every write needs.
//
// The system frees a removed file when its last descriptor is closed. So RemoveAll opens each large file before the removal, and
// closes it afterward in a goroutine.
func (f *filesystem) RemoveAll(dir string) error {
	names, _ := f.List(dir) // dir may be a file, or missing
	for _, name := range names {
		path := filepath.Join(dir, name)
		if !f.o.Bulk(path) {
			continue
		}
		if info, err := f.FS.Stat(path); err != nil || info.Size() < bulkStep {
			continue
		}
		if file, err := f.FS.Open(path); err == nil {
			defer func() { go file.Close() }()
		}
	}
	return f.FS.RemoveAll(dir)
}
