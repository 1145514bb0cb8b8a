//go:build long

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/message"
)

// The commits of the releases.
const (
	format5Commit = "6d5d00b" // has no --peers
	format6Commit = "43da12dc"
	format7Commit = "a87b170f"
	format8Commit = "c11b42c8"
)

// unoptimized halves the compile time of a copy of dmalloc that shares nothing with the build cache and runs only briefly.
const unoptimized = "-gcflags=dmalloc/...=-N -l -dwarf=false -c=1"

// releasedBinary returns the program of format5Commit: the one that DMALLOC_RELEASED names, or else one that it builds
// from the git history.
func releasedBinary(t *testing.T) string {
	if path := os.Getenv("DMALLOC_RELEASED"); path != "" {
		return path
	}
	return buildReleased(t, format5Commit, "./cmd/dmalloc", nil)
}

// buildReleased builds a package of an earlier commit, after it has added the given files to that package.
func buildReleased(t *testing.T, commit, pkg string, files []string) string {
	run := func(dir string, args ...string) error {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w\n%s", args, err, out)
		}
		return nil
	}
	if err := run("../..", "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		t.Skipf("the git history with commit %s is not available; fetch it: %v", commit, err)
	}
	dir := t.TempDir()
	archive, program := filepath.Join(dir, "source.tar"), filepath.Join(dir, "dmalloc-released")
	err := run("../..", "git", "archive", "-o", archive, commit)
	if err == nil {
		err = run(dir, "tar", "-xf", archive)
	}
	if err == nil {
		err = run(dir, append([]string{"go", "mod", "edit"}, sharedDependencies(t)...)...)
	}
	if err == nil && files != nil {
		err = run(".", append([]string{"sh", "-c", `mkdir "$0" && cp "$@" "$0"`, filepath.Join(dir, pkg)}, files...)...)
	}
	if err == nil { // the checksums of those versions
		err = run("../..", "sh", "-c", `cat go.sum >>"$0"/go.sum`, dir)
	}
	if err == nil {
		err = run(dir, "go", "build", "-mod=mod", "-trimpath", "-buildvcs=false", unoptimized, "-o", program, pkg)
	}
	if err != nil {
		t.Fatal(err)
	}
	return program
}

// sharedModules decide nothing that dmalloc stores or sends. A release is built with today's versions of them, so that they come
// from the build cache.
//
// The other modules keep the release's versions, and are compiled again if those are not today's. Never add snappy, lz4, cbor,
// wazero, Pebble, Dragonboat, memberlist, x/mod (receipts) or x/text (imports). x/net, x/crypto and miekg/dns are not listed because
// their newer versions require a newer x/mod or x/text.
var sharedModules = []string{
	// Pebble and Dragonboat import these. dmalloc does not use Pebble's zstd compression.
	"github.com/DataDog/zstd",
	"github.com/HdrHistogram/hdrhistogram-go",
	"github.com/VictoriaMetrics/metrics",
	"github.com/cockroachdb/redact",
	"github.com/google/uuid",
	"github.com/klauspost/compress",
	"github.com/prometheus/client_golang",
	"github.com/prometheus/client_model",
	"github.com/prometheus/common",
	"github.com/prometheus/procfs",
	"google.golang.org/grpc",
	"google.golang.org/protobuf",

	// The operating system and goroutines.
	"github.com/gofrs/flock",
	"golang.org/x/sync",
	"golang.org/x/sys",
	"golang.org/x/term",

	// The command line, the terminal, `graph` and `sql`.
	"charm.land/bubbletea/v2",
	"github.com/bits-and-blooms/bitset",
	"github.com/charmbracelet/x/ansi",
	"github.com/cpuguy83/go-md2man/v2",
	"github.com/emicklei/dot",
	"github.com/fatih/color",
	"github.com/lucasb-eyer/go-colorful",
	"github.com/mattn/go-colorable",
	"github.com/mattn/go-isatty",
	"github.com/mattn/go-runewidth",
	"github.com/mattn/go-sqlite3",
	"github.com/olekukonko/errors",
	"github.com/spf13/pflag",
	"github.com/xo/terminfo",
	"go.yaml.in/yaml/v3",
}

// sharedDependencies returns the flags of `go mod edit` that give a release today's versions of sharedModules.
func sharedDependencies(t *testing.T) []string {
	const flag = `{{if .Replace}}-replace={{.Path}}={{.Dir}}{{else}}-require={{.Path}}@{{.Version}}{{end}}`
	args := append([]string{"list", "-m", "-f", flag}, sharedModules...)
	out, err := exec.CommandContext(t.Context(), "go", args...).Output()
	if err != nil {
		t.Fatalf("go.mod should require every one of sharedModules, but `go list -m` failed: %v", err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// consecutivePorts returns the first of n free ports on loopback, below the range that the kernel assigns.
func consecutivePorts(t *testing.T, n int) int {
	var err error
	for range 20 {
		first := 20000 + rand.IntN(10000)
		for i := range n {
			var l net.Listener
			if l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", first+i)); err != nil {
				break
			}
			_ = l.Close()
		}
		if err == nil {
			return first
		}
	}
	t.Fatal(err)
	return 0
}

// A cluster of format 5, with a launcher's three nodes and one that joined, moves to this version and back, as
// docs/upgrading.md describes. It then moves to this version under load.
func TestRollingUpgrade(t *testing.T) {
	released := releasedBinary(t)
	const joined, launcher = 3, 4 // as hosts of the fleet
	f := newFleet(t, 4)
	port := consecutivePorts(t, 8)
	address := func(i int) string { return fmt.Sprint("127.0.0.1:", port+i) }
	httpAddress := func(i int) string { return address(4 + i) }
	url := func(i int) string { return "http://" + httpAddress(i) }
	data := func(i int) string { return filepath.Join(f.dir, "data", fmt.Sprint("node-", i)) }
	probe := func(i int) int {
		status, _, _ := request(t, "GET", url(i)+"/readyz", "", "", nil)
		return status
	}
	ready := func(i int) {
		t.Helper()
		f.await(fmt.Sprint("the readiness of node ", i), func() bool { return probe(i) == http.StatusOK })
	}
	shell := func(i int, commands string) (string, int) {
		return command(t, "shell", "--connect", address(i), "--timeout", "1m", "-y", "-e", "-c", commands)
	}
	refused := func(anyOf ...string) {
		t.Helper()
		said, status := shell(0, "upgrade")
		if status == 0 || !slices.ContainsFunc(anyOf, func(why string) bool { return strings.Contains(said, why) }) {
			t.Fatalf("`upgrade` should be refused with one of %q; status %d:\n%s", anyOf, status, said)
		}
	}
	join := func(program string) *exec.Cmd {
		return exec.Command(program, "node", "--join", address(0), "--listen", address(joined), "--http", httpAddress(joined), "--data", f.data(joined))
	}
	restart := func(nodes ...int) {
		t.Helper()
		for _, i := range nodes {
			f.run(i, exec.Command(binary, "node", "--peers", strings.Join([]string{address(0), address(1), address(2)}, ","),
				"--listen", address(i), "--http", httpAddress(i), "--data", data(i)))
		}
		for _, i := range nodes {
			ready(i)
		}
	}
	startReleased := func() (console io.Writer) {
		up := exec.Command(released, "up", "-y", "-n", "3", "--memory", "16MiB", "--timeout", "1m", "--port", fmt.Sprint(port), "--http", httpAddress(0), "--data", filepath.Dir(data(0)))
		console, err := up.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		f.run(launcher, up)
		f.awaitLog(launcher, "another shell")
		f.run(joined, join(released))
		f.awaitLog(joined, "node 3 is ready")
		return console
	}

	console := startReleased()
	f.kill(joined) // that release can deadlock if it stops while the registers move to it
	if _, _ = io.WriteString(console, "exit\n"); f.wait(launcher) != 0 {
		t.Fatal("the launcher failed")
	}
	restart(0, 1, 2)
	f.run(joined, join(binary))
	ready(joined)
	if said, status := shell(0, storeSample); status != 0 {
		t.Fatal(said)
	}
	for i := range 4 {
		f.stop(i)
	}
	console = startReleased()
	said, _ := shell(0, readSample)
	expectSample(t, said)

	load := startLoad(t, []string{address(0), address(1), address(2), address(joined)}, url(joined))
	f.await("replicas on node 3", func() bool {
		d, err := load.conns[0].Directory(within(t, requestLimit))
		return err == nil && len(d.Registers.Members) == 4 && len(d.Registers.Next) == 0 && !slices.ContainsFunc(d.Companies, func(c message.Company) bool { return c.Changing() })
	})

	for i := range 3 {
		load.progress(f)
		if i < 2 {
			// The old shell's `kill` can wait until its timeout to see the new leaders.
			if status, _, _ := request(t, "POST", fmt.Sprintf("%s/v1/nodes/%d/kill", url(2), i), "", "", nil); status != http.StatusOK {
				t.Fatalf("killing node %d: status %d", i, status)
			}
		} else if _, _ = io.WriteString(console, "exit\n"); f.wait(launcher) != 0 {
			t.Fatal("the launcher failed")
		}
		load.progress(f)
		restart(i)
	}
	load.postTo(url(0))
	// The second text appears if the old node leads the directory, because it does not know the request.
	refused("node 3 runs a version that supports formats up to 5", "node 3 runs an older version of dmalloc")
	f.stop(joined)
	refused("node 3 is unreachable")
	load.progress(f)
	f.run(joined, join(binary))
	ready(joined)

	if said, status := shell(0, "upgrade"); status != 0 {
		t.Fatalf("`upgrade`: status %d:\n%s", status, said)
	}
	load.progress(f)
	if d, err := load.conns[0].Decided(within(t, requestLimit)); err != nil || d.Format() != directory.Latest {
		t.Fatalf("after `upgrade`: %v, %v", d, err)
	}

	// The old program can neither return nor join, and the new one restarts from the upgraded files.
	f.stop(joined)
	for _, old := range []*exec.Cmd{join(released), exec.Command(released, "node", "--join", address(0))} {
		f.run(joined, old)
		if status := f.wait(joined); status == 0 || !strings.Contains(f.log(joined), fmt.Sprintf(" %d, ", directory.Latest)) {
			t.Fatalf("%v: status %d; it should fail and name the format", old.Args, status)
		}
	}
	f.run(joined, join(binary))
	ready(joined)
	f.stop(1)
	restart(1)
	load.progress(f)
	load.judge()
	if said, status := shell(1, readSample+"; verify"); status != 0 || !strings.Contains(said, "important") || !strings.Contains(said, "durable") {
		t.Errorf("status %d:\n%s", status, said)
	}
}

// The release of format 7 has an older version of memberlist.
func TestRollingUpgradeFromFormat7(t *testing.T) {
	upgradeStandaloneNodes(t, format7Commit, 7)
}

func TestRollingUpgradeFromFormat8(t *testing.T) {
	upgradeStandaloneNodes(t, format8Commit, 8)
}

// upgradeStandaloneNodes moves the nodes of a release to this version one at a time, under load, and then raises the format if
// there is a newer one. In each mixture, both versions must detect the death and the return of the other.
func upgradeStandaloneNodes(t *testing.T, commit string, format int) {
	released := buildReleased(t, commit, "./cmd/dmalloc", nil)
	canRaise := format < message.LatestFormat
	f := newFleet(t, 3, "--memory", "16MiB", "--replace-after", "never")
	programs := []string{released, released, released}
	start := func(hosts ...int) {
		for _, i := range hosts {
			f.run(i, exec.Command(programs[i], f.command(i).Args[1:]...))
		}
		f.ready(hosts...)
	}

	start(0, 1, 2)
	f.shell(0, storeSample)
	load := startLoad(t, []string{f.address(0), f.address(1), f.address(2)}, f.url(1))
	conn := load.conns[0]
	f.awaitDetectors(conn.Heap)
	restartWithThisVersion := func(i int) {
		load.postTo(f.url((i + 1) % 3))
		load.progress(f)
		f.kill(i)
		f.awaitDetectors(conn.Heap)
		programs[i] = binary
		start(i)
		f.awaitDetectors(conn.Heap)
	}

	restartWithThisVersion(0)
	restartWithThisVersion(0) // now released nodes watch a new one die
	if canRaise {
		f.shell(0, "lead 0 1") // a released leader approves a format that it does not know
		_, err := conn.Raise(within(t, requestLimit))
		if message.CodeOf(err) != message.Unsupported {
			t.Fatalf("an upgrade with two released nodes got %v, want unsupported", err)
		}
	}

	restartWithThisVersion(1)
	restartWithThisVersion(2)
	d, err := conn.Decided(within(t, requestLimit))
	if err != nil || d.Format() != format {
		t.Fatalf("before `upgrade`, the directory is %v (error %v), want format %d", d, err, format)
	}
	if canRaise {
		f.shell(0, "upgrade")
	}

	load.progress(f)
	load.judge()
	expectSample(t, f.shell(1, readSample+"; verify"))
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
