//go:build long

package e2e

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// mixedFleet is three standalone nodes, each of which may run any release.
type mixedFleet struct {
	*fleet
	previous string // the program of the previous release
}

func newMixedFleet(t *testing.T) mixedFleet {
	return mixedFleet{newFleet(t, 3, "--memory", "16MiB", "--replace-after", "never"), releasedBinary(t, message.PreviousFormat)}
}

// startWith starts hosts with a program, and waits until they are ready.
func (f mixedFleet) startWith(program string, hosts ...int) {
	f.t.Helper()
	for _, i := range hosts {
		f.launch(program, i)
	}
	f.ready(hosts...)
}

func (f mixedFleet) launch(program string, i int) {
	f.run(i, exec.Command(program, f.command(i).Args[1:]...))
}

// shellOf is fleet.shell with the shell of another release.
func (f mixedFleet) shellOf(program string, i int, commands string) string {
	f.t.Helper()
	said, err := exec.Command(program, "shell", "--connect", f.address(i), "--timeout", "1m", "-y", "-e", "-c", commands).CombinedOutput()
	if err != nil {
		f.t.Fatalf("%s: %v:\n%s", commands, err, said)
	}
	return string(said)
}

// create has the launcher of a release create the nodes' files, and store the sample.
func (f mixedFleet) create(format int) {
	f.t.Helper()
	up := exec.Command(releasedBinary(f.t, format), "up", "-y", "-n", "3", "--memory", "16MiB", "--timeout", "1m",
		"--http", "127.0.0.1:0", "--data", f.dir, "-e", "-c", storeSample+"; kv table t text text")
	if said, err := up.CombinedOutput(); err != nil {
		f.t.Fatalf("the launcher of format %d: %v:\n%s", format, err, said)
	}
}

// hasFormat reports whether host i knows the cluster to have this data format.
func (f mixedFleet) hasFormat(i, format int) bool {
	_, metrics, _ := request(f.t, "GET", f.url(i)+"/metrics", "", "", nil)
	return strings.Contains(metrics, fmt.Sprintf("\ndmalloc_data_format %d\n", format))
}

func (f mixedFleet) awaitFormat(format int) {
	f.t.Helper()
	for i := range f.running {
		f.await(fmt.Sprintf("format %d on host %d", format, i), func() bool { return f.hasFormat(i, format) })
	}
}

// expectRefusal starts host i with a program that must exit with an error which contains want.
func (f mixedFleet) expectRefusal(program string, i int, want string) {
	f.t.Helper()
	f.launch(program, i)
	if status := f.wait(i); status == 0 || !strings.Contains(f.log(i), want) {
		f.t.Fatalf("host %d exited with status %d, want an error with %q:\n%s", i, status, want, f.log(i))
	}
}

// The nodes of the previous release move to this version one at a time, one goes back, and the format rises after the last one.
// Clients of both releases keep working, and in each mixture the nodes detect each other's death and return.
func TestRollingUpgrade(t *testing.T) {
	f := newMixedFleet(t)
	f.startWith(f.previous, 0, 1, 2)
	f.shell(0, storeSample+"; kv table t text text")
	load := startLoad(t, []string{f.address(0), f.address(1), f.address(2)}, f.url(1))
	conn := load.conns[0]
	released := startReleasedClient(t, f.address(1))
	released.expect("load", "started")
	f.awaitDetectors(conn.Heap)

	restartWith := func(program string, i int) {
		load.postTo(f.url((i + 1) % 3))
		load.progress(f.fleet)
		released.expect("progress", "ok")
		f.kill(i)
		f.awaitDetectors(conn.Heap)
		f.startWith(program, i)
		f.awaitDetectors(conn.Heap)
	}
	// Owners of both releases must have the same state, also with a stored refusal, and must write the same snapshot.
	compareOwners := func(leader int) {
		f.shell(0, fmt.Sprint("lead all ", leader))
		if err := conn.Free(within(t, requestLimit), message.CompanyID(1).Base()+1<<30); message.CodeOf(err) != message.NotAllocated {
			t.Fatalf("freeing an unused address got %v, want not_allocated", err)
		}
		f.shell(0, "snap; verify")
		f.shellOf(f.previous, 0, "snap; verify")
	}

	restartWith(binary, 0)
	compareOwners(0)
	restartWith(binary, 1)
	compareOwners(2)
	for _, leader := range []int{2, 0} {
		f.shell(0, fmt.Sprint("lead all ", leader))
		_, err := conn.Raise(within(t, requestLimit))
		if want := "node 2 runs a version that supports formats up to 9"; message.CodeOf(err) != message.Unsupported || !strings.Contains(err.Error(), want) {
			t.Fatalf("with node %d as the leader, an upgrade got %v, want unsupported with %q", leader, err, want)
		}
	}
	if said := f.shell(0, "status"); !strings.Contains(said, "the previous release still runs on node 2") {
		t.Errorf("`status` does not warn of the unfinished upgrade:\n%s", said)
	}

	restartWith(f.previous, 0) // it has led all companies with this version
	compareOwners(0)
	restartWith(binary, 0)
	f.awaitFormat(message.PreviousFormat)
	restartWith(binary, 2)
	f.awaitFormat(message.LatestFormat)

	// The previous release can neither return nor join.
	load.postTo(f.url(0))
	f.stop(2)
	f.expectRefusal(f.previous, 2, fmt.Sprint("data format ", message.LatestFormat))
	f.run(2, exec.Command(f.previous, "node", "--join", f.address(0)))
	if status := f.wait(2); status == 0 || !strings.Contains(f.log(2), fmt.Sprint("data format ", message.LatestFormat)) {
		t.Fatalf("the previous release joined, or failed without naming the format; status %d", status)
	}
	f.startWith(binary, 2)

	load.progress(f.fleet)
	released.expect("progress", "ok")
	released.expect("judge", "ok")
	load.judge()
	compareOwners(1)
	expectSample(t, f.shell(1, readSample))
}

// The previous release may still run a cluster in the format of its creation. The first new node raises that under load, to a
// format with which it can still go back.
func TestRollingUpgradeOfAClusterInAnOldFormat(t *testing.T) {
	for _, format := range []int{5, 8} {
		t.Run(fmt.Sprint(format), func(t *testing.T) {
			f := newMixedFleet(t)
			f.create(format)
			f.startWith(f.previous, 0, 1, 2)
			f.awaitFormat(format)
			released := startReleasedClient(t, f.address(1))
			released.expect("load", "started")
			restartWith := func(program string, i int) {
				released.expect("progress", "ok")
				f.stop(i)
				f.startWith(program, i)
			}

			restartWith(binary, 0)
			f.awaitFormat(message.PreviousFormat)
			restartWith(f.previous, 0)
			for i := range 3 {
				restartWith(binary, i)
			}
			f.awaitFormat(message.LatestFormat)

			released.expect("progress", "ok")
			released.expect("judge", "ok")
			expectSample(t, f.shell(1, readSample+"; verify"))
		})
	}
}

// A leader of the previous release refuses every raise while a node is dead, so the new node must take over.
func TestRollingUpgradeWithADeadNode(t *testing.T) {
	f := newMixedFleet(t)
	f.create(8)
	f.startWith(f.previous, 0, 1, 2)
	f.shellOf(f.previous, 0, "lead all 1")
	f.kill(2)

	for i := range 2 {
		f.stop(i)
		f.startWith(binary, i)
		f.awaitFormat(message.PreviousFormat)
		expectSample(t, f.shell(i, readSample))
	}
	f.shell(0, "upgrade")
	f.awaitFormat(message.LatestFormat)

	f.expectRefusal(f.previous, 2, "install the version that the other nodes run")
	f.startWith(binary, 2)
	expectSample(t, f.shell(2, readSample+"; verify"))
}

func TestNoRollingUpgradeFromAnOlderRelease(t *testing.T) {
	f := newMixedFleet(t)
	older := releasedBinary(t, message.PreviousFormat-1)
	f.startWith(older, 0, 1, 2)
	f.shellOf(older, 0, storeSample)
	if said, status := command(t, "shell", "--connect", f.address(0), "-c", "t"); status == 0 || !strings.Contains(said, "the cluster has format 8") {
		t.Errorf("this version's shell ended with status %d, want a refusal that names the format:\n%s", status, said)
	}

	f.stop(0)
	before := readFiles(t, f.data(0))
	f.expectRefusal(binary, 0, "stop all nodes and then start them with this version")
	if after := readFiles(t, f.data(0)); !maps.Equal(before, after) {
		t.Error("the refused start has changed the node's files")
	}
	f.startWith(older, 0)

	// Node 2 is missed, and returns with the older release.
	f.kill(0, 1, 2)
	f.startWith(binary, 0, 1)
	expectSample(t, f.shell(0, readSample))
	f.expectRefusal(older, 2, "install the version that the other nodes run")
	f.startWith(binary, 2)
	f.awaitFormat(message.LatestFormat)
	expectSample(t, f.shell(2, readSample+"; verify"))
}

// readFiles returns the content of every file below dir, by its path.
func readFiles(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	tree := os.DirFS(dir)
	err := fs.WalkDir(tree, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := fs.ReadFile(tree, path)
		files[path] = string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// awaitDetectors waits until every running node considers the running nodes alive and the others dead. None may have refused
// any gossip.
func (f *fleet) awaitDetectors(heap *client.Heap) {
	f.t.Helper()
	for i := range f.running {
		f.await(fmt.Sprint("the failure detector of node ", i), func() bool {
			var status message.NodeStatus
			reply, err := heap.Ask(within(f.t, requestLimit), message.NodeID(i), message.New(message.STATUS))
			if err != nil || json.Unmarshal(reply.Data, &status) != nil || len(status.Detector) != f.size-1 {
				return false
			}
			return !slices.ContainsFunc(status.Detector, func(peer message.PeerState) bool {
				if f.running[int(peer.Node)] == nil {
					return peer.State != "dead"
				}
				return peer.State != "alive"
			})
		})
		if _, metrics, _ := request(f.t, "GET", f.url(i)+"/metrics", "", "", nil); !strings.Contains(metrics, "\ndmalloc_gossip_packets_refused_total 0\n") {
			f.t.Errorf("node %d has refused gossip:\n%s", i, metrics)
		}
	}
}
