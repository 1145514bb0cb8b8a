package atomicfile

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Draft is a file that is being written, and that disappears unless it is published.
//
// Where the system allows, it has no name, so that the kernel frees it however the process ends. Elsewhere, as on macOS and NFS,
// it is a hidden file, and a child process removes it when this process ends.
type Draft struct {
	File    *os.File
	Path    string // leads to the file while it is open
	unnamed bool
	remove  func() // removes a hidden file that has not been published; nil if the draft is unnamed
}

// NewDraft creates a draft in the directory of path. The umask applies to mode.
func NewDraft(path string, mode os.FileMode) (*Draft, error) {
	if d, ok := newUnnamedDraft(filepath.Dir(path), mode); ok {
		return d, nil
	}
	return newHiddenDraft(path, mode)
}

func newHiddenDraft(path string, mode os.FileMode) (*Draft, error) {
	hidden := hiddenName(path)
	remove := removeAtExit(hidden)
	f, err := os.OpenFile(hidden, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		remove()
		return nil, err
	}
	return &Draft{File: f, Path: hidden, remove: remove}, nil
}

// hiddenName returns an unused name beside path. It includes at most 50 characters of the original, to leave space for its suffix.
func hiddenName(path string) string {
	return filepath.Join(filepath.Dir(path), fmt.Sprintf(".%.50s.%s.tmp", filepath.Base(path), rand.Text()))
}

// removeAtExit has path removed when this process ends, even by SIGKILL. The returned function removes it at once instead.
func removeAtExit(path string) (remove func()) {
	// The child's `read` returns when the pipe closes. It reads a line only if this process has removed the file itself.
	child := exec.Command("/bin/sh", "-c", `read -r line || exec rm -f -- "$0"`, path)
	child.SysProcAttr = ownSession()
	pipe, err := child.StdinPipe()
	if err == nil {
		err = child.Start()
	}
	started := err == nil // a system without /bin/sh can still write the file

	return func() {
		_ = os.Remove(path) // it does not exist if it has been published
		if started {
			_, _ = fmt.Fprintln(pipe)
			_ = pipe.Close()
			_ = child.Wait()
		}
	}
}

// Publish gives the draft the name path, in place of any file that has it.
func (d *Draft) Publish(path string) error {
	if d.unnamed {
		return d.link(path)
	}
	if err := d.File.Close(); err != nil { // NFS reports failed writes only now
		return err
	}
	return os.Rename(d.Path, path)
}

// Close releases the draft, and discards it unless it has been published.
func (d *Draft) Close() {
	_ = d.File.Close()
	if !d.unnamed {
		d.remove()
	}
}
