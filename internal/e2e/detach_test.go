//go:build long

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"dmalloc/certs"
	"dmalloc/internal/testing/slow"
)

// stopAtEnd makes sure that a test leaves no detached launcher in these directories.
func stopAtEnd(t *testing.T, dirs ...string) {
	t.Cleanup(func() {
		for _, dir := range dirs {
			_ = exec.Command(binary, "down", "--data", dir).Run()
			if b, err := os.ReadFile(filepath.Join(dir, "launcher.log")); err == nil && t.Failed() {
				t.Logf("log in %s:\n%s", dir, b)
			}
		}
	})
}

func TestDetach(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	root := t.TempDir()
	data, moved, certificates := filepath.Join(root, "d"), filepath.Join(root, "moved"), filepath.Join(root, "certs")
	restored, snapshot := filepath.Join(root, "restored"), filepath.Join(root, "snapshot")
	stopAtEnd(t, data, moved, restored)
	if err := certs.Make(certificates, []string{"127.0.0.1"}, 3); err != nil {
		t.Fatal(err)
	}
	await := (&fleet{t: t}).await
	decode := func(text string, into any) {
		t.Helper()
		if err := json.Unmarshal([]byte(text), into); err != nil {
			t.Fatalf("%v: %s", err, text)
		}
	}
	up := func(dir string) int {
		t.Helper()
		var started struct{ Pid int }
		decode(expectRun(t, exitOK, "", "up", "-n", "3", "--detach", "--data", dir, "--certs", certificates, "--replace-after", "never", "-q", "-o", "json"), &started)
		return started.Pid
	}
	shell := func(dir, commands, want string) string {
		t.Helper()
		return expectRun(t, exitOK, want, "shell", "--data", dir, "--timeout", "1m", "-y", "-o", "json", "-c", commands)
	}
	logged := func(text string) bool {
		b, _ := os.ReadFile(filepath.Join(data, "launcher.log"))
		return strings.Contains(string(b), text)
	}

	expectRun(t, exitUsage, "requires --data", "up", "--detach")
	expectRun(t, exitUsage, "opens no shell", "up", "--detach", "--data", data, "-c", "t")
	expectRun(t, exitNoCluster, "contains no cluster", "down", "--data", data)
	expectRun(t, exitUsage, "without certificates", "up", "--detach", "--data", data, "--listen", "0.0.0.0")

	launcher := up(data)
	expectRun(t, exitNoCluster, fmt.Sprintf("process id %d", launcher), "up", "--detach", "--data", data)
	var block struct{ Address string }
	decode(shell(data, "m 5", ""), &block)
	shell(data, "w "+block.Address+" 5 hello; kill 0", "")
	expectRun(t, exitDegraded, "degraded", "status", "--data", data)

	// A node that crashes returns, and the one that was killed does not.
	var list struct{ Nodes []struct{ Pid int } }
	decode(shell(data, "nodes", ""), &list)
	if err := syscall.Kill(list.Nodes[1].Pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	await("the restart", func() bool { return logged("node 1 was restarted") })
	shell(data, "revive 0", `"ok":true`)
	expectRun(t, exitOK, "healthy", "status", "--data", data, "--wait", "1m")

	// A crash leaves the launcher's files behind. They mislead nobody, also after the directory has moved.
	if err := syscall.Kill(launcher, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	await("the launcher's end", func() bool {
		said, status := command(t, "status", "--data", data)
		return status == exitNoCluster && strings.Contains(said, "is not running")
	})
	await("the nodes' end", func() bool {
		locks, _ := filepath.Glob(filepath.Join(data, "warden-*.lock"))
		f, err := os.Open(locks[0])
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil
	})
	if err := os.Rename(data, moved); err != nil {
		t.Fatal(err)
	}
	expectRun(t, exitOK, "is not running", "down", "--data", moved)
	up(moved)
	shell(moved, "r "+block.Address+" 5", "aGVsbG8=")
	shell(moved, "snap; snap save last "+snapshot, "")
	decode(shell(moved, "nodes", ""), &list)

	expectRun(t, exitOK, "stopped the cluster", "down", "--data", moved)
	for _, n := range list.Nodes {
		if syscall.Kill(n.Pid, 0) == nil {
			t.Errorf("process %d is still running", n.Pid)
		}
	}
	expectRun(t, exitOK, "is not running", "down", "--data", moved)
	expectRun(t, exitNoCluster, "is not running", "shell", "--data", moved, "-c", "t")

	// The background process reads the caller's standard input.
	if out, err := exec.Command("sh", "-c", `"$0" up -n 1 --detach --data "$1" --restore - < "$2"`, binary, restored, snapshot).CombinedOutput(); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	shell(restored, "r "+block.Address+" 5", "aGVsbG8=")
}

// A cluster of one machine is joined from another. A cluster of two machines continues after both were renamed.
func TestListenAndRename(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	m := newMachines(t, 2)
	root := t.TempDir()
	one, named, two := filepath.Join(root, "one"), filepath.Join(root, "named"), filepath.Join(root, "two")
	stopAtEnd(t, one, named, two)
	on, agent := m.named(t, "alpha", "beta")
	run := func(i int, want string, args ...string) string {
		t.Helper()
		out, err := on(i, append([]string{binary}, args...)...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("%v: %v, want %q:\n%s", args, err, want, out)
		}
		return string(out)
	}

	run(1, "in the background", "up", "-n", "1", "--detach", "--data", one, "--listen", "0.0.0.0:7000", "--insecure")
	f := newFleet(t, 0)
	f.run(0, on(2, binary, "node", "--join", m.address(1)+":7000", "--listen", m.address(2)+":7000", "--insecure"))
	f.await("the join", func() bool {
		out, _ := on(2, binary, "status", "--connect", m.address(1)).CombinedOutput()
		return strings.Contains(string(out), "2 of 2 nodes reachable")
	})
	f.kill(0)
	run(1, "stopped", "down", "--data", one)

	certificates := filepath.Join(root, "certs")
	if err := certs.Make(certificates, []string{"alpha"}, 1); err != nil {
		t.Fatal(err)
	}
	run(1, "in the background", "up", "-n", "1", "--detach", "--data", named, "--listen", "alpha:7000", "--certs", certificates)
	run(2, "healthy", "status", "--connect", "alpha", "--certs", certificates, "--wait", "1m")
	run(1, "stopped", "down", "--data", named)

	up := func(first, second string) {
		t.Helper()
		hosts := filepath.Join(root, "hosts")
		if err := os.WriteFile(hosts, []byte(first+" slots=1\n"+second+" slots=2\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		run(1, "in the background", "up", "-n", "3", "--detach", "--data", two, "--hostfile", hosts, "--agent", agent, "--insecure")
	}
	up("alpha", "beta")
	address := strings.Fields(run(1, "0x", "shell", "--data", two, "--timeout", "1m", "-c", "m 5; w _ 5 hello"))[0]
	run(1, "stopped", "down", "--data", two)
	on, agent = m.named(t, "gamma", "delta")
	up("gamma", "delta")
	run(1, "hello", "shell", "--data", two, "--timeout", "1m", "-y", "-c", "kill 2; revive 2; r "+address+" 5")
	run(1, `"host":"delta"`, "shell", "--data", two, "-o", "json", "-c", "nodes")
}

// As in `dmalloc up --detach 2>&1 | head -1`: the reader of the messages leaves before the launcher is ready.
func TestDetachSurvivesAClosedPipe(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	data := filepath.Join(t.TempDir(), "d")
	stopAtEnd(t, data)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	r.Close()
	up := exec.Command(binary, "up", "-n", "1", "--detach", "--data", data)
	up.Stderr = w
	_ = up.Run() // it may fail to report its success
	expectRun(t, exitOK, "", "shell", "--data", data, "--timeout", "1m", "-c", "m 5")
}
