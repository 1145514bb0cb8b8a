//go:build long

package e2e

import (
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

const (
	storeSample = "m 64 as sample; w _ 9 important; reg w 1 durable"
	readSample  = "r sample 9; reg r 1"
)

// intact checks through host i that the sample is there.
func (f *fleet) intact(i int) {
	f.t.Helper()
	if said := f.shell(i, readSample); !strings.Contains(said, "important") || !strings.Contains(said, "durable") {
		f.t.Fatalf("through host %d:\n%s", i, said)
	}
}

// awaitDirectory waits until host i has a directory that satisfies done, and in which no replica is moving.
func (f *fleet) awaitDirectory(i int, what string, done func(*message.Directory) bool) {
	f.t.Helper()
	f.await(what, func() bool {
		c, err := client.Dial(f.t.Context(), f.address(i))
		if err != nil {
			return false
		}
		defer c.Close()
		d, err := c.Directory(f.t.Context())
		for _, company := range d.Companies {
			if company.Changing() {
				return false
			}
		}
		return err == nil && len(d.Registers.Next) == 0 && done(d)
	})
}

// One command founds a cluster, restarts it, moves it, replaces a disk and adds a node.
func TestPeers(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, "--memory", "16MiB")
	f.start(2, 0)
	f.awaitLog(0, "but there is no reply from "+f.address(1)+" (connection refused)\"")
	if alive, ready := f.probe(0, "/healthz"), f.probe(0, "/readyz"); alive != http.StatusOK || ready != http.StatusServiceUnavailable {
		t.Errorf("while it waits, /healthz is %d and /readyz is %d", alive, ready)
	}
	expect(t, exec.Command(binary, "shell", "--connect", f.address(0), "-c", "t"), exitNoCluster, "no reply from "+f.address(1))

	f.run(1, f.command(1, "--replicas", "2"))
	f.awaitLog(0, f.address(1)+" has --replicas 2, but this node has 3")
	f.stop(1)
	f.start(1)
	f.ready(0, 1, 2)
	f.shell(1, storeSample)

	t.Log("all nodes crash, and the first to return waits for the others")
	f.kill(0, 1, 2)
	expect(t, f.command(2, "--companies", "7"), exitUsage, "which cannot be changed to 7")
	f.run(2, f.command(2, "--replicas", "2"))
	f.await("host 2", func() bool { return f.probe(2, "/readyz") == http.StatusServiceUnavailable })
	f.start(1, 0)
	f.ready(0, 1, 2)
	f.awaitLog(2, "the cluster keeps --replicas 3")
	f.intact(2)

	t.Log("all addresses change, and two disks change places")
	f.kill(0, 1, 2)
	f.renumber()
	for _, move := range [][2]int{{0, 9}, {2, 0}, {9, 2}} {
		if err := os.Rename(f.data(move[0]), f.data(move[1])); err != nil {
			t.Fatal(err)
		}
	}
	f.start(0, 1, 2)
	f.awaitDirectory(1, "the new addresses", func(d *message.Directory) bool {
		return d.Nodes[0].Boot == 3 && d.Nodes[0].Address == f.address(2) && d.Nodes[2].Address == f.address(0)
	})
	f.intact(0)

	t.Log("a disk is lost: its host is the last in the list, but it was node 0")
	f.kill(2)
	f.wipe(2)
	f.start(2)
	f.awaitDirectory(1, "a new incarnation", func(d *message.Directory) bool { return d.Nodes[0].Incarnation == 1 && d.Nodes[0].Boot == 1 })
	f.kill(1) // the majority now needs the copy
	f.intact(2)

	t.Log("a fourth node joins")
	f.size = 4
	f.start(1, 3)
	f.awaitDirectory(0, "node 3", func(d *message.Directory) bool { return len(d.Nodes) == 4 && d.Nodes[3].Boot == 1 })
	f.intact(3)
}

// Two founders that have lost their disks are a majority, but must not start an empty heap.
func TestLostDisksDoNotBootstrap(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, "--memory", "16MiB")
	f.start(0, 1, 2)
	f.ready(0, 1, 2)
	f.kill(0, 1, 2)

	if err := os.Remove(filepath.Join(f.data(0), "identity.json")); err != nil {
		t.Fatal(err)
	}
	expect(t, f.command(0), exitFailed, "run `dmalloc node` on an empty data directory")
	if err := os.RemoveAll(filepath.Join(f.data(0), "raft")); err != nil {
		t.Fatal(err)
	}
	expect(t, f.command(0), exitFailed, "are missing, except for join.json")

	f.wipe(0, 1)
	f.start(0, 1)
	f.awaitLog(0, "but there is no reply from "+f.address(2))
	f.start(2)
	for i := range 2 {
		f.awaitLog(i, "the cluster's directory (company 0) has no majority")
		if _, err := os.Stat(filepath.Join(f.data(i), "identity.json")); err == nil || f.probe(i, "/readyz") != http.StatusServiceUnavailable {
			t.Errorf("host %d has started a node", i)
		}
	}
}

// The nodes of `up --data` continue without their launcher, and so does a node that had joined them.
func TestLaunchersNodesContinue(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	expect(t, exec.Command(binary, "up", "-q", "-n", "3", "--memory", "16MiB", "--timeout", "1m", "--data", f.dir, "-c", storeSample), 0, "")
	expect(t, f.command(0, "--data", f.dir), exitUsage, "holds a whole cluster")
	f.start(1, 2, 0)
	f.ready(0, 1, 2)
	f.intact(0)

	joined := func() *exec.Cmd {
		return exec.Command(binary, "node", "--join", f.address(0), "--listen", f.address(3), "--data", f.data(3))
	}
	f.run(3, joined())
	f.awaitLog(3, "node 3 is ready")
	f.awaitDirectory(0, "replicas on node 3", func(d *message.Directory) bool { return len(d.Registers.Members) == 4 })
	f.kill(0, 1, 2, 3)
	f.renumber()
	f.run(3, joined())
	f.awaitLog(3, "node 3 of cluster")
	f.start(0, 1, 2)
	f.awaitLog(3, "node 3 is ready")
	f.intact(3)
}

// A copy of a data directory lacks acknowledged writes. It is refused however often a service manager restarts it.
func TestCopiesOfDataAreRefused(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, "--memory", "16MiB")
	f.start(0, 1, 2)
	f.ready(0, 1, 2)
	f.stop(1)
	copies := t.TempDir()
	early, late := filepath.Join(copies, "early"), filepath.Join(copies, "late")
	for _, to := range []string{early, late} {
		if err := os.CopyFS(to, os.DirFS(f.data(1))); err != nil {
			t.Fatal(err)
		}
	}
	f.start(1)
	f.ready(1)
	f.shell(1, storeSample)
	f.awaitDirectory(0, "the restart", func(d *message.Directory) bool { return d.Nodes[1].Boot == 2 })
	const older = "is an older copy of the files of node 1"

	t.Log("the original is running")
	f.kill(0, 2)
	expect(t, f.command(2, "--data", early), exitUsage, "node 1, which is already running at "+f.address(1))

	t.Log("a peer is up, so the copy is refused before it votes, and then also when no peer is up")
	f.start(0)
	f.ready(0)
	f.kill(1)
	expect(t, f.command(1, "--data", early), exitFailed, older)
	f.kill(0)
	expect(t, f.command(1, "--data", early), exitFailed, older)

	t.Log("the original is still accepted")
	f.start(0, 1, 2)
	f.ready(0, 1, 2)
	f.intact(1)

	t.Log("no peer is up, and restarts raise the copy's boot number above the original's")
	f.kill(0, 1, 2)
	for boot := 2; boot <= 6; boot++ {
		if boot > 2 {
			f.kill(1)
		}
		f.run(1, f.command(1, "--data", late))
		f.await("the copy to start", func() bool {
			var stored struct{ Boot int }
			b, _ := os.ReadFile(filepath.Join(late, "join.json")) // Unmarshal fails then
			return json.Unmarshal(b, &stored) == nil && stored.Boot == boot
		})
	}
	f.start(0)
	f.awaitLog(1, older)
	if status := f.wait(1); status != exitFailed {
		t.Errorf("the copy exited with status %d", status)
	}
}
