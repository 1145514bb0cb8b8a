//go:build long

package e2e

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/internal/server/company/spill"
)

// newVolume makes a directory of the user nobody that looks like the root of a new file system.
func newVolume(t *testing.T, dir string) {
	t.Helper()
	err := errors.Join(os.Mkdir(dir, 0o755), os.Chown(dir, nobody, nobody), os.Mkdir(filepath.Join(dir, "lost+found"), 0o700),
		os.WriteFile(filepath.Join(dir, ".DS_Store"), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
}

func upArgs(commands string, flags ...string) []string {
	return append([]string{"up", "-q", "--timeout", "1m", "-c", commands}, flags...)
}

func TestDataOnNewVolumes(t *testing.T) {
	t.Parallel()
	user := newOtherUser(t)
	data := filepath.Join(user.home, "data")
	node := filepath.Join(data, "node-0")
	newVolume(t, data)
	newVolume(t, node)
	expect(t, user.command("", upArgs("m 8 as kept; w _ 5 hello; reg w 1 world; snap", "-n", "3", "--data", data)...), exitOK, "")
	if err := filepath.WalkDir(data, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := d.Info(); err != nil || path != data && path != node && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("other users have access to %s: %v %v", path, info.Mode(), err)
		}
		if d.IsDir() { // its owner has browsed the directory
			path = filepath.Join(path, ".DS_Store")
			return errors.Join(os.WriteFile(path, []byte("view"), 0o600), os.Chown(path, nobody, nobody))
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if out := expect(t, user.command("", upArgs("r kept 5; kill 0; revive 0; reg r 1", "--data", data)...), exitOK, "hello"); strings.Contains(out, "wipe") {
		t.Errorf("a node did not start:\n%s", out)
	}

	// A replaced disk must not pass for a node that still remembers its votes.
	if err := os.RemoveAll(node); err != nil {
		t.Fatal(err)
	}
	newVolume(t, node)
	expect(t, user.command("", upArgs("revive 0 --wipe; r kept 5; kill 0; corrupt 0 --seed 1", "--drills", "--data", data)...), exitOK, "the files of node 0 in "+node+" are missing")
}

func TestNodeDirectoryIsAMountPoint(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("unshare", "--mount", "true").CombinedOutput(); err != nil {
		t.Skipf("no mount namespaces here: %v %s", err, out)
	}
	data := t.TempDir()
	script := `mkdir "$0/node-0" && mount -t ramfs none "$0/node-0" && "$@" && ls "$0/node-0/node-0.lost-1"`
	args := append([]string{"--mount", "sh", "-c", script, data, binary}, upArgs("kill 0; revive 0 --wipe", "-n", "3", "--data", data)...)
	out := expect(t, exec.Command("unshare", args...), exitOK, "identity.json")
	if !spill.InMemory(data) && !strings.Contains(out, "node-0 is on ramfs") {
		t.Errorf("no warning:\n%s", out)
	}
}

func TestDataInMemoryGetsAWarning(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("/dev/shm", "dmalloc-test-")
	if err != nil || !spill.InMemory(dir) {
		t.Skip("/dev/shm is not a tmpfs: ", err)
	}
	defer os.RemoveAll(dir)
	expect(t, exec.Command(binary, upArgs("m 8", "-n", "1", "--data", dir)...), exitOK, dir+" is on tmpfs")
	expect(t, exec.Command(binary, "node", "--join", "127.0.0.1:0", "--data", filepath.Join(dir, "joined")), exitNoCluster, "joined is on tmpfs")
	if out, _ := exec.Command(binary, "doctor", "-n", "1", "--data", dir).Output(); !strings.Contains(string(out), "WARN  data       "+dir+" is stored in memory") {
		t.Errorf("doctor says:\n%s", out)
	}
	temporary := exec.Command(binary, upArgs("m 8", "-n", "1")...)
	temporary.Env = append(os.Environ(), "TMPDIR="+dir)
	if out := expect(t, temporary, exitOK, ""); strings.Contains(out, "tmpfs") {
		t.Errorf("a temporary cluster needs no warning:\n%s", out)
	}
}
