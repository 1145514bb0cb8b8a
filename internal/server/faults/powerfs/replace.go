package powerfs

import (
	"os"
	"path/filepath"

	"dmalloc/internal/sys/atomicfile"
	"dmalloc/message"
)

// ReplaceFile replaces the content of a file atomically and durably: it writes and syncs a temporary file, renames it, and
// syncs the directory.
func ReplaceFile(path string, b []byte) error {
	f, err := OpenFile(path+".tmp", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return message.Errorf(message.InvalidArgument, "cannot write to %s: %v", filepath.Dir(path), err)
	}
	options := atomicfile.Options{Rename: Rename, SyncDir: Sync}
	return atomicfile.Replace(path, path+".tmp", f, options, atomicfile.Bytes(b))
}
