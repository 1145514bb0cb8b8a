//go:build long

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// TestRecord writes the fixtures of a release into testdata/kept. It never replaces a fixture that exists.
//
//	./test.sh -tags long ./internal/e2e -run TestRecord -record /path/to/released/dmalloc
//
// Run it in the source of the release, because the Go client of this tree writes a part of the stopped cluster, and the offline copy.
// The killed cluster needs only the program, so it can be recorded for any release.
//
// Before that, add a row to crashes, and extend storeGeneration. Afterward, add rows to stopped, releasedFiles,
// TestReleasedOfflineCopies and TestSalvageReleasedFormats.
func TestRecord(t *testing.T) {
	if *releaseToRecord == "" {
		t.Skip("-record names the program of a release")
	}
	format := formatOfProgram(t)
	for fixture, record := range map[string]func(*testing.T, int){
		killedFixture(format):  recordKilled,
		stoppedFixture(format): recordStopped,
	} {
		t.Run(filepath.Base(fixture), func(t *testing.T) {
			if _, err := os.Stat(fixture + ".tar.gz"); err == nil {
				t.Skip("the fixture exists")
			}
			record(t, format)
		})
	}
}

// formatOfProgram returns the data format of the clusters that the program creates.
func formatOfProgram(t *testing.T) int {
	data := t.TempDir()
	expectOutput(t, []string{"up", "-q", "-n", "1", "--data", data, "-c", "t"})
	var stored struct{ Settings message.Settings }
	if err := json.Unmarshal(read(t, filepath.Join(data, "cluster.json")), &stored); err != nil {
		t.Fatal(err)
	}
	return stored.Settings.Version
}

// recording is a cluster of three nodes, run by a release, that becomes a fixture.
type recording struct {
	*live
	format   int
	data     string
	wire     *transport.Transport // the Go client refuses old releases, but their messages have not changed
	readback readback
}

func startRecording(t *testing.T, format int, flags ...string) *recording {
	r := &recording{format: format, data: t.TempDir()}
	r.live = start(t, append([]string{"-y", "-n", "3", "--timeout", "1m", "--data", r.data}, flags...)...)

	var err error
	r.wire, err = transport.New(transport.Config{Self: message.NoNode})
	r.check(err)
	t.Cleanup(func() { _ = r.wire.Close() })

	peers := map[message.NodeID]transport.Peer{}
	for _, n := range r.must("nodes").Nodes {
		peers[message.NodeID(n.ID)] = transport.Peer{Address: n.Address}
	}
	r.wire.SetPeers(peers)
	return r
}

func (r *recording) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// run runs commands that must succeed. They are separated by semicolons.
func (r *recording) run(format string, args ...any) {
	r.t.Helper()
	for line := range strings.SplitSeq(fmt.Sprintf(format, args...), "; ") {
		r.must(line)
	}
}

// begin starts a command, and does not wait for it. The shell cannot be used afterward.
func (r *recording) begin(line string) {
	r.t.Helper()
	_, err := fmt.Fprintln(r.in, line)
	r.check(err)
}

// listedCompany is a row of the command `companies`.
type listedCompany struct {
	Leader     message.NodeID
	Used, Room uint64
}

func (r *recording) company(id message.CompanyID) listedCompany {
	r.t.Helper()
	return result[struct{ Companies []listedCompany }](r.live, "companies").Companies[id-1]
}

// call sends a request that must succeed to a node.
func (r *recording) call(node message.NodeID, m message.Message) *message.Message {
	r.t.Helper()
	m.Source, m.Final = message.NoNode, message.NoNode
	reply, err := r.wire.Call(within(r.t, requestLimit), node, &m, nil)
	r.check(err)
	if reply.Status != message.Done {
		r.t.Fatalf("%s: %v", m.Op, reply.Err())
	}
	return reply
}

// toLeader sends a request that must succeed to the leader of a company.
func (r *recording) toLeader(company message.CompanyID, m message.Message) *message.Message {
	r.t.Helper()
	m.Company = company
	return r.call(r.company(company).Leader, m)
}

// allocateIn allocates memory in a chosen company, which the shell cannot do.
func (r *recording) allocateIn(company message.CompanyID, size uint64) message.Addr {
	r.t.Helper()
	return r.toLeader(company, message.Message{Op: message.MALLOC, Size: size}).Address
}

// directory returns the directory that node 0 has.
func (r *recording) directory() (d *message.Directory) {
	r.t.Helper()
	r.check(json.Unmarshal(r.call(0, message.Message{Op: message.DIRECTORY}).Data, &d))
	return d
}

// takeSnapshot takes the snapshot that the tests restore.
func (r *recording) takeSnapshot() {
	r.t.Helper()
	r.readback.Snapshot = result[struct{ ID string }](r.live, "snap").ID
	r.readback.AtSnapshot = r.facts(r.format)
}

// readBack records the data that the cluster must have when it opens again.
func (r *recording) readBack() {
	r.t.Helper()
	r.readback.AtEnd = r.facts(r.format)
	if r.format >= firstFormatWithTables {
		r.readback.Versions = r.versionFacts()
	}
}

// pids returns the IDs of all processes of the cluster.
func (r *recording) pids() (pids []int) {
	for _, process := range processes(r.dir) {
		pid, err := strconv.Atoi(strings.Fields(process)[0])
		r.check(err)
		pids = append(pids, pid)
	}
	return pids
}

// killAll ends all processes of the cluster. It stops them first, so that none can react to the death of another.
func (r *recording) killAll(pids []int) {
	signalAll(pids, syscall.SIGSTOP)
	signalAll(pids, syscall.SIGKILL)
	r.until("the end of all processes", func() bool { return len(processes(r.dir)) == 0 })
}

func signalAll(pids []int, signal syscall.Signal) {
	for _, pid := range pids {
		_ = syscall.Kill(pid, signal) // a process that has ended needs no signal
	}
}

// save writes the fixture of a cluster that has ended.
func (r *recording) save(fixture string) {
	r.t.Helper()
	slices.Sort(r.readback.AtEnd)
	text, err := json.MarshalIndent(r.readback, "", "  ")
	r.check(err)
	r.check(os.WriteFile(fixture+".json", append(text, '\n'), 0o644))
	r.check(pack(r.data, fixture+".tar.gz"))
}
