package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"dmalloc/internal/testing/slow"
)

// publicFiles are the only files below the test's directory that other Unix users may access. They hold no stored data and no secret.
var publicFiles = []string{"keys.txt", "cluster.dot", "elections.dot", "certs/*.crt", "certs/*/*.crt"}

// Everything that nodes, the launcher and commands write is private, even if the umask allows all. That also holds for what is
// written while the cluster has no majority, and for what is written from its data directory afterward.
func TestFilePermissions(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	t.Run("temporary", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		l := drive(t, dir, withoutUmask(dir, "up", "-q", "-o", "json", "--timeout", "1m", "-n", "1"))
		saveEverything(l)
		checkPrivate(t, dir)
	})

	t.Run("persistent, with certificates", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		mustRunWithoutUmask(t, dir, "certs", "certs", "--nodes", "3")
		mustRunWithoutUmask(t, dir, "certs", "certs", "--role", "read-only")
		l := drive(t, dir, withoutUmask(dir, "up", "-q", "-o", "json", "--timeout", "1m", "-n", "3",
			"--data", "data", "--certs", "certs", "--replace-after", "never", "--graph", "followed.dot"))
		saveEverything(l)
		mustRunWithoutUmask(t, dir, "witness", "--connect", l.must("nodes").Nodes[0].Address, "--certs", "certs",
			"--state", "witness", "--once", "--timeout", "1m")
		l.must("kill 2")
		l.must("revive 2 --wipe --yes") // the node receives its data from the others
		checkPrivate(t, dir)

		l.must("kill 1 2 --yes")
		l.must("graph outage.dot")
		l.must("graph heap.dot")
		l.must("sysdump outage.tar.gz")
		checkPrivate(t, dir)

		_ = l.in.Close()
		_ = l.cmd.Wait()
		mustRunWithoutUmask(t, dir, "snap", "save", "last", "offline.snap", "--data", "data")
		mustRunWithoutUmask(t, dir, "snap", "salvage", "salvaged.snap", "--data", "data")
		checkPrivate(t, dir)
	})

	t.Run("in the background, with backups", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		mustRunWithoutUmask(t, dir, "up", "--detach", "-n", "1", "--data", "data")
		defer mustRunWithoutUmask(t, dir, "down", "--data", "data", "--timeout", "1m")

		l := drive(t, dir, withoutUmask(dir, "shell", "-o", "json", "--timeout", "1m", "--data", "data"))
		saveEverything(l)
		l.must(fmt.Sprintf("snap every 1h --to %q", filepath.Join(dir, "backups")))
		l.until("a backup file", func() bool {
			files, _ := filepath.Glob(filepath.Join(dir, "backups", "*.snap"))
			return len(files) > 0
		})
		checkPrivate(t, dir)
	})
}

// withoutUmask returns a command that runs the program with umask 0. dir is its working, home and temporary directory.
func withoutUmask(dir string, args ...string) *exec.Cmd {
	cmd := exec.Command("sh", append([]string{"-c", `umask 0 && exec "$0" "$@"`, binary}, args...)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "HOME="+dir, "TMPDIR="+dir)
	return cmd
}

func mustRunWithoutUmask(t *testing.T, dir string, args ...string) {
	t.Helper()
	if out, err := withoutUmask(dir, args...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

// saveEverything stores each kind of data, and saves it with each command that writes a file.
func saveEverything(l *live) {
	l.t.Helper()
	for _, line := range []string{
		"set receipts on",
		"m 100 as block", "w block 6 secret", "receipt write.tlog-proof", "r block block.bin", "d block block.txt",
		"reg w 1 secret", "reg r 1 register.bin",
		"kv table t text text", `kv put t k "secret"`, "kv get t k value.json", "kv export t table.csv",
		"ns add notes", `doc add notes/a {"text":"secret"}`, "doc r notes/a document.json", "doc export notes documents.jsonl",
		"snap", "snap save last heap.snap", "snap r last block past.bin",
		"trace r block 6", "graph trace.dot trace", "graph heap.dot", "graph cluster.dot cluster", "graph elections.dot elections",
		"keys keys.txt", "sysdump cluster.tar.gz",
	} {
		l.must(line)
	}
}

// checkPrivate reports every file and directory below dir that its group or other users may access, except publicFiles.
func checkPrivate(t *testing.T, dir string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if os.IsNotExist(err) { // a running node has removed it
			return nil
		}
		if err != nil {
			return err
		}

		isPublic := slices.ContainsFunc(publicFiles, func(pattern string) bool {
			matches, _ := filepath.Match(pattern, path)
			return matches
		})
		hasContents := info.Mode().IsRegular() || info.IsDir() // a socket's directory restricts access to it
		if path != "." && hasContents && !isPublic && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("other users have access to %s: %v", path, info.Mode())
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
