//go:build unix

package ctlsock

import (
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// This file protects a node's sockets from two things that would delete them: programs that clean up old files in /tmp, and a
// logout, which removes XDG_RUNTIME_DIR with the alias in it.

const (
	maintainInterval = 10 * time.Second
	maxFileAge       = time.Hour // cleaners of /tmp usually allow days
)

// files returns the path of a socket and those of the files that accompany it.
func files(path string) []string {
	return []string{path, path + ".lock", adoptionPath(path), pagingPath(path), addressPath(path), linkPath(path)}
}

func removeFiles(path string) {
	for _, file := range files(path) {
		_ = os.Remove(file) // not all of them exist
	}
}

// maintain keeps the socket discoverable until the Activator is closed (CTLSOCK6).
func (p *Activator) maintain() {
	if dir, err := os.Open(filepath.Dir(p.path)); err == nil {
		defer dir.Close()
		_ = unix.Flock(int(dir.Fd()), unix.LOCK_SH|unix.LOCK_NB) // systemd-tmpfiles skips a locked directory
	}

	tick := time.Tick(maintainInterval)
	for {
		select {
		case <-p.quit:
			unwatch(p.current().AliasListener)
			return
		case now := <-tick:
			p.restoreAlias()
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

// alias is a node's second socket, under XDG_RUNTIME_DIR (CTLSOCK7).
type alias struct {
	path string   // "" if the node has none
	lock *os.File // nil if the name could not be claimed
}

// linkPath returns the path of the symbolic link that names the main socket of an alias.
func linkPath(alias string) string { return alias + ".main" }

// mainPath returns the main socket of an alias if the caller sees its directory as private (CTLSOCK1), and otherwise path itself.
func mainPath(path string) string {
	if target, err := os.Readlink(linkPath(path)); err == nil && checkPrivate(filepath.Dir(target)) == nil {
		return target
	}
	return path
}

// restoreAlias creates the alias, at the start and again after a logout has removed it. It does nothing if the node has no separate
// alias, or if an Activator, which is usually this one, already listens there. Between a logout and the next login, XDG_RUNTIME_DIR
// does not exist. restoreAlias then fails silently, and maintain calls it again later.
func (p *Activator) restoreAlias() {
	a := &p.alias
	if a.path == "" || a.path == p.path || lockHeld(a.path, listeningLockOffset) {
		return
	}

	_ = a.lock.Close() // the lock on the file that a logout has removed, or nil
	a.lock, _ = claim(a.path)
	if a.lock == nil {
		return
	}

	_ = os.Remove(linkPath(a.path)) // left by the previous Activator
	_ = os.Symlink(p.path, linkPath(a.path))
	// Replace the old listener. The Config carries the new one to mapd.
	if listener, err := listen(a.path); err == nil { // the path may be too long for a socket
		unwatch(p.current().AliasListener)
		p.Update(func(b *Config) {
			b.Alias = a.path
			b.AliasListener = listener
		})
		p.watch(listener)
	}
}

// remove deletes the alias's files, if this Activator has claimed them.
func (a *alias) remove() {
	if a.lock != nil {
		removeFiles(a.path)
	}
}
