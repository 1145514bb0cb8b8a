//go:build unix

package ctlsock

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"dmalloc/message"
)

// This file chooses the directories of a user's sockets (CTLSOCK6). find_socket in ctlsock.c must search the same ones.

// root is the directory that contains tmp and run. Tests replace it.
var root = "/"

// runtimeDir returns the directory under XDG_RUNTIME_DIR, or "" if that is not set.
func runtimeDir() string {
	if run := os.Getenv("XDG_RUNTIME_DIR"); run != "" {
		return filepath.Join(run, "dmalloc")
	}
	return ""
}

// inService reports whether XDG_RUNTIME_DIR belongs to a systemd service rather than to a login. systemd names a service's own
// directory in RUNTIME_DIRECTORY. A service uses only that directory: no logout removes it, whereas a private /tmp is replaced at
// every restart.
func inService() bool {
	return runtimeDir() != "" && os.Getenv("XDG_RUNTIME_DIR") == os.Getenv("RUNTIME_DIRECTORY")
}

// lastingDirs returns the directories that survive a logout, the best one first. It ignores TMPDIR, which differs between logins.
func lastingDirs() []string {
	if inService() {
		return []string{runtimeDir()}
	}
	dirs := []string{filepath.Join(root, "tmp", ".dmalloc."+strconv.Itoa(os.Getuid()))}

	// The home directory is the fallback, because another user can take the name in /tmp first. Several hosts may share a home
	// directory, so the name there includes the host's.
	var s unix.Stat_t
	home := os.Getenv("HOME")
	ownsHome := filepath.IsAbs(home) && unix.Stat(home, &s) == nil && int(s.Uid) == os.Getuid()
	if ownsHome {
		host, _ := os.Hostname() // uname cannot fail
		dirs = append(dirs, filepath.Join(home, ".dmalloc."+host))
	}
	return dirs
}

// searchDirs returns the private directories that may hold sockets, in order of precedence.
func searchDirs() []string {
	dirs := lastingDirs()
	if !inService() {
		login := filepath.Join(root, "run/user", strconv.Itoa(os.Getuid()), "dmalloc") // has the aliases, also if XDG_RUNTIME_DIR is not set
		dirs = slices.Concat([]string{runtimeDir()}, dirs, []string{login})
	}
	return slices.DeleteFunc(dirs, func(dir string) bool { return checkPrivate(dir) != nil })
}

// checkPrivate rejects a directory in which another user could create a socket, which includes a missing one (CTLSOCK1).
func checkPrivate(dir string) error {
	var s unix.Stat_t
	if err := unix.Lstat(dir, &s); err != nil {
		return err
	}
	owned := int(s.Uid) == os.Getuid()
	privateDir := s.Mode&(unix.S_IFMT|0o077) == unix.S_IFDIR // without any permission for group or others
	if !owned || !privateDir {
		return message.Errorf(message.Forbidden, "cannot use %s for control sockets: it is not a directory private to this user; remove it, or set HOME to a directory that you own, and then start a node", dir)
	}
	return nil
}
