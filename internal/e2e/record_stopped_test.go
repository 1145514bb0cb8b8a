//go:build long

package e2e

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/client/mapped"
	"dmalloc/message"
)

// recordStopped records a cluster that was shut down, with a snapshot file, a receipt and an offline copy.
//
// The cluster has two generations of the same data. That with the prefix "old" is stored in Raft snapshots, and that with the prefix
// "new" only in the logs. At each release, extend storeGeneration by what its format has added.
func recordStopped(t *testing.T, format int) {
	fixture, err := filepath.Abs(stoppedFixture(format))
	if err != nil {
		t.Fatal(err)
	}
	r := startRecording(t, format, "--memory", "24MiB")
	r.storeMemory()
	oldHeap := r.storeGeneration("old")
	r.forceRaftSnapshots()
	newHeap := r.storeGeneration("new")

	r.run("set receipts on; w new-config 6 signed; receipt %s.tlog-proof; keys %[1]s.keys; set receipts off", fixture)
	r.takeSnapshot()
	// A snapshot omits the heaps of jobs.
	r.readback.AtSnapshot = slices.DeleteFunc(r.readback.AtSnapshot, func(fact string) bool {
		return strings.Contains(fact, oldHeap.String()) || strings.Contains(fact, newHeap.String())
	})
	r.run("snap save %s %s.snap", r.readback.Snapshot, fixture)
	r.saveOfflineCopy(fixture+".copy", "new-todo/groceries")

	r.run("kv put new-stock later 1; reg w 2 later")
	r.readBack()

	// Node 2 thus has records in its journal, and preallocated space in its logs.
	r.run("kill 2")
	r.exit()
	r.save(fixture)
}

// storeGeneration stores data whose names begin with a prefix. It returns the address of a job's heap.
func (r *recording) storeGeneration(prefix string) message.Addr {
	// Each request by name has a check of that name, and each request records its caller.
	r.run("m 100 as %s-config; w %[1]s-config 5 hello; add %[1]s-config+16 42; m 8 as %[1]s-freed; f %[1]s-freed", prefix)
	r.run("kv table %s-stock text int; begin; w %[1]s-config+24 4 paid; kv put %[1]s-stock apples 3; commit", prefix)
	r.run(`ns add %s-todo; doc add %[1]s-todo/groceries {"text":"milk"}`, prefix)

	// The second request carries the basis that the first one has returned.
	url := incrementURL(r.must("nodes").Nodes[0].HTTP, prefix)
	first := keyedRequest(r.t, "POST", url, `{"delta":2}`, basisHeader(prefix+"-first", "none"))
	basis := first.header.Get("Idempotency-Basis")
	second := keyedRequest(r.t, "POST", url, `{"delta":40}`, basisHeader(prefix, basis))
	if basis == "" || !strings.Contains(second.body, `"value":42`) {
		r.t.Fatalf("an increment with the basis %q got %s, want 42", basis, second.body)
	}
	if r.readback.Bases == nil {
		r.readback.Bases = map[string]string{}
	}
	r.readback.Bases[prefix] = basis

	// The sparse heap of a job, which only its user may access.
	heap := &message.FileChange{Reserve: message.PageSize, Span: message.SparseSize, Job: recordedJobs[prefix], UID: new(uint32(recordedUser))}
	inCompany := &message.Mapping{Address: message.CompanyID(1).Base() + message.PageSize}
	x, err := mapped.MapStep(r.t.Context(), r.dial(0).MapClient, inCompany, message.MapCreate, message.MapStep{File: heap})
	r.check(err)
	return x.Address
}

// forceRaftSnapshots makes every replica of company 1, which has all data of a packed cluster, start from a Raft snapshot. A leader
// sends one to a new replica if its log is long.
func (r *recording) forceRaftSnapshots() {
	const size, writes = 1 << 20, 6
	padding := r.allocateIn(1, size)
	for range writes {
		_, err := r.dial(0).WriteAt(r.t.Context(), make([]byte, size), padding)
		r.check(err)
	}
	r.run("f %s", padding)

	for _, node := range []string{"2", "1", "0"} {
		r.run("kill %s; revive %[1]s --wipe", node)
		found := false
		r.check(filepath.WalkDir(filepath.Join(r.data, "node-"+node), func(path string, _ fs.DirEntry, _ error) error {
			found = found || strings.HasSuffix(path, ".gbsnap")
			return nil // the running node may have removed a file
		}))
		if !found {
			r.t.Fatalf("node %s has received no Raft snapshot", node)
		}
	}
}

// saveOfflineCopy writes an offline copy of a document, with one edit that was not sent.
func (r *recording) saveOfflineCopy(file, document string) {
	ctx, path := within(r.t, requestLimit), filepath.Join(r.t.TempDir(), "shop.copy")
	conn, err := client.Dial(ctx, r.must("nodes").Nodes[0].Address)
	r.check(err)
	c, err := copy.Open(ctx, path, conn.Heap, copy.Options{})
	r.check(err)
	r.check(c.Watch(document))
	r.check(c.Sync(ctx))

	r.check(conn.Close())
	r.check(c.Edit(document, func(d *client.Document) *client.Document {
		return d.InsertID(copy.Entry(map[string]string{"text": "added offline"}))
	}))
	r.check(c.Close())
	r.check(os.WriteFile(file, read(r.t, path), 0o644))
}
