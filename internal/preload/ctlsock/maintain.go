//go:build unix

package ctlsock

import (
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

const (
	maintainInterval = 10 * time.Second
	maxFileAge       = time.Hour // cleaners of /tmp usually allow days
)

// files returns the path of a socket and those of the files that accompany it.
func files(path string) []string {
	return []string{path, path + ".lock", adoptionPath(path), pagingPath(path)}
}

// maintain keeps the socket discoverable until the Activator is closed (CTLSOCK6).
func (p *Activator) maintain() {
	if dir, err := os.Open(filepath.Dir(p.path)); err == nil {
		defer dir.Close()
		_ = unix.Flock(int(dir.Fd()), unix.LOCK_SH|unix.LOCK_NB) // systemd-tmpfiles skips a locked directory
	}
	for tick := time.Tick(maintainInterval); ; {
		select {
		case <-p.quit:
			return
		case now := <-tick:
			p.alias.restore(p.path)
			touch(p.path, now)
		}
	}
}

// touch protects the files of a socket from cleaners that look only at their age.
func touch(path string, now time.Time) {
	if s, err := os.Stat(path); err == nil && now.Sub(s.ModTime()) > maxFileAge {
		for _, file := range files(path) {
			_ = os.Chtimes(file, now, now) // some exist only while mapd runs
		}
	}
}

// alias is a symbolic link to a socket under XDG_RUNTIME_DIR, where the clients of earlier releases look. It has its own lock
// file, so that no client picks the link of a dead node, whose directory may since have been removed and taken by another user.
type alias struct {
	path string   // "" without XDG_RUNTIME_DIR
	lock *os.File // nil if the link could not be created
}

// restore creates the link unless its name is in use. That fails between a logout and the next login.
func (a *alias) restore(socket string) {
	if a.path == "" || a.path == socket || lockHeld(a.path, listeningLockOffset) {
		return
	}
	_ = a.lock.Close()
	if a.lock, _ = claim(a.path); a.lock != nil {
		_ = os.Remove(a.path) // left by an Activator that was killed
		_ = os.Symlink(socket, a.path)
	}
}

func (a *alias) remove() {
	if a.lock != nil {
		_, _ = os.Remove(a.path), os.Remove(a.lock.Name()) // a logout may have removed them
	}
}
