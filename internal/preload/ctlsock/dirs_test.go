//go:build linux && !portable

package ctlsock

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/message"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newMachine gives the test an empty /tmp and home directory, and a login. It returns the login's XDG_RUNTIME_DIR.
func newMachine(t *testing.T) (login string) {
	dir, err := os.MkdirTemp("", "") // t.TempDir may be too long for a socket
	check(t, err)
	root, login = dir, fmt.Sprint(dir, "/run/user/", os.Getuid())
	t.Cleanup(func() { root, _ = "/", os.RemoveAll(dir) })
	check(t, os.Mkdir(dir+"/tmp", 0o777))
	check(t, os.MkdirAll(login, 0o700))
	t.Setenv("HOME", dir)
	t.Setenv("XDG_RUNTIME_DIR", login)
	t.Setenv(SocketEnv, "")
	return login
}

func startNode(t *testing.T, cluster string) *Activator {
	t.Helper()
	p, err := Listen(Config{Cluster: cluster})
	check(t, err)
	t.Cleanup(p.Close)
	return p
}

func wantFound(t *testing.T, cluster, want string) {
	t.Helper()
	if got, err := Find(cluster, message.NoNode); got != want {
		t.Errorf("found %q (%v), want %q", got, err, want)
	}
}

// CTLSOCK1, CTLSOCK6.
func TestFindAfterLogout(t *testing.T) {
	for name, squat := range map[string]func(*testing.T, string){
		"free":    func(*testing.T, string) {},
		"file":    func(t *testing.T, dir string) { check(t, os.WriteFile(dir, nil, 0o600)) },
		"symlink": func(t *testing.T, dir string) { check(t, os.Symlink(root, dir)) },
		"another user's node": func(t *testing.T, dir string) {
			startNode(t, "a").alias.remove()
			if err := os.Chown(dir, os.Getuid()+1, -1); err != nil {
				t.Skip("this needs root: ", err)
			}
			wantFound(t, "a", "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			login, tmp := newMachine(t), lastingDirs()[0]
			squat(t, tmp)
			p := startNode(t, "a")
			if (filepath.Dir(p.path) == tmp) != (name == "free") {
				t.Errorf("the node listens on %s", p.path)
			}
			wantFound(t, "", p.path)
			check(t, os.RemoveAll(login))
			wantFound(t, "", p.path)
			t.Setenv("XDG_RUNTIME_DIR", "")
			t.Setenv("TMPDIR", root)
			wantFound(t, "", p.path)
		})
	}
}

func TestAliasFollowsLogins(t *testing.T) {
	login := newMachine(t)
	p := &Activator{path: root + "/a-0.sock", alias: alias{path: login + "/dmalloc/a-0.sock"}, quit: make(chan struct{})}
	defer p.Close()
	defer func() { unwatch(p.config.AliasListener) }()
	for _, loggedIn := range []bool{true, false, true} {
		check(t, os.RemoveAll(login))
		if loggedIn {
			check(t, os.Mkdir(login, 0o700))
		}
		p.restoreAlias()
		if to := mainPath(p.alias.path); (to == p.path && lockHeld(p.alias.path, listeningLockOffset)) != loggedIn {
			t.Errorf("logged in: %t, but the link points to %q", loggedIn, to)
		}
		if loggedIn {
			c, err := net.Dial("unix", p.alias.path)
			check(t, err)
			check(t, c.Close())
		}
	}
}

// CTLSOCK1, CTLSOCK7.
func TestFindWithAnotherTmp(t *testing.T) {
	for name, change := range map[string]func(dir string) error{
		"missing":     os.RemoveAll,
		"no node":     func(dir string) error { return os.Remove(dir + "/a-0.sock.lock") },
		"not private": func(dir string) error { return os.Chmod(dir, 0o777) },
	} {
		t.Run(name, func(t *testing.T) {
			alias := newMachine(t) + "/dmalloc/a-0.sock"
			p := startNode(t, "a")
			check(t, change(filepath.Dir(p.path)))
			wantFound(t, "", alias)
			t.Setenv(SocketEnv, p.path)
			wantFound(t, "", alias)
		})
	}
}

// Two copies of a data directory have the same cluster ID.
func TestRuntimeDirsSeparateClusters(t *testing.T) {
	login := newMachine(t)
	first := startNode(t, "a")
	t.Setenv("XDG_RUNTIME_DIR", root)
	wantFound(t, "", startNode(t, "a").path)
	other := startNode(t, "b")
	t.Setenv("XDG_RUNTIME_DIR", login)
	wantFound(t, "", first.path)
	wantFound(t, "b", other.path)
	first.Close()
	if left, _ := os.ReadDir(runtimeDir()); len(left) > 0 {
		t.Errorf("the node has left %v", left)
	}
}

// A service listens in its runtime directory.
func TestNodeInRuntimeDir(t *testing.T) {
	login := newMachine(t)
	t.Setenv("RUNTIME_DIRECTORY", login)
	startNode(t, "a")
	t.Setenv("XDG_RUNTIME_DIR", "")
	wantFound(t, "", login+"/dmalloc/a-0.sock")
}

// A socket in the runtime directory stays in place only if its mapd is still running.
func TestStaleSocketIsReplaced(t *testing.T) {
	login := newMachine(t)
	check(t, os.Mkdir(runtimeDir(), 0o700))
	for _, name := range []string{"a-0.sock", "a-0.mapd"} {
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(runtimeDir(), name)})
		check(t, err)
		l.SetUnlinkOnClose(false)
		check(t, l.Close())
	}
	p := startNode(t, "a")
	wantFound(t, "", p.path)
	check(t, os.RemoveAll(login))
	wantFound(t, "", p.path)
}

func TestFilesStayYoung(t *testing.T) {
	newMachine(t)
	p, later := startNode(t, "a"), time.Now().Add(24*time.Hour).Truncate(time.Second)
	touch(p.path, later)
	for _, file := range []string{p.path, p.path + ".lock"} {
		if s, err := os.Stat(file); err != nil || !s.ModTime().Equal(later) {
			t.Errorf("%s was not touched: %v", file, err)
		}
	}
}
