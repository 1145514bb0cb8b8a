package matrix

import (
	"crypto/rand"
	mathrand "math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// This file tests the matrix's own checks. Package integration runs these functions, because only its tests may contain a node.

// newBareRun returns a run without workloads, so that a test decides all that happens to its cluster.
func newBareRun(t *testing.T, nodes int, options ...testcluster.Option) *run {
	r := &run{
		ctx:    t.Context(),
		dice:   mathrand.New(mathrand.NewPCG(1, 0)),
		faults: map[message.NodeID]*faults.View{},
		result: Result{Findings: map[string][]history.Finding{}},
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("what was done to the cluster:\n" + r.result.Story)
		}
	})
	r.use(testcluster.New(t, nodes, options...))
	return r
}

// allocatePage returns the address of a new block that contains a whole page.
func (r *run) allocatePage() message.Addr {
	return testcluster.Must[message.Allocation](r.T)(r.admin.Malloc(r.ctx, 2*message.PageSize)).Address
}

// writeRandomPage returns the bytes that it has written.
func (r *run) writeRandomPage(at message.Addr) []byte {
	page := make([]byte, message.PageSize)
	_, _ = rand.Read(page) // it cannot fail
	testcluster.Must[uint64](r.T)(r.admin.WriteAt(r.ctx, page, at))
	return page
}

func (r *run) mustSnap(note string) (id string) {
	return testcluster.Must[client.CreatedSnapshot](r.T)(r.admin.Snap(r.ctx, note)).ID
}

// removeAtFirstFetch has another client remove a snapshot just before the operator reads its first chunk.
func (r *run) removeAtFirstFetch(id string) (removed *atomic.Bool) {
	removed = new(atomic.Bool)
	other := r.Dial(0)
	r.admin.SetTrace(func(e client.Event) {
		isFetch := e.Message != nil && e.Message.Op == message.FETCH
		if !isFetch || removed.Load() {
			return
		}
		removed.Store(true)

		if err := other.DropSnapshot(r.ctx, id); err != nil {
			r.T.Errorf("DropSnapshot(%.8s) = %v, want success", id, err)
		}
		time.Sleep(time.Second) // the nodes delete its chunks
	})
	return removed
}

// RemoveSnapshotBetweenListingAndReading checks that a snapshot that disappears is a finding, unless it is a workload's. Workloads
// remove their own snapshots at any time.
func RemoveSnapshotBetweenListingAndReading(t *testing.T) {
	for _, c := range []struct {
		name     string
		note     string
		findings int
	}{
		{"of a workload", workloadPrefix + "model", 0},
		{"of the operator", "", 1},
	} {
		testcluster.Subtest(t, c.name, func(t *testing.T) {
			r := newBareRun(t, 3, testcluster.Companies(1))
			removed := r.removeAtFirstFetch(r.mustSnap(c.note))

			r.removeLostSnapshots() // the check under test: it reads every listed snapshot
			if !removed.Load() {
				t.Fatal("the check fetched no chunk, want it to read the snapshot")
			}
			if got := r.result.Findings[Cluster]; len(got) != c.findings {
				t.Errorf("the findings are %v, want %d", got, c.findings)
			}
		})
	}
}

// DamageSnapshotOfAWorkload checks that an unreadable snapshot is a finding even if it is a workload's. Nothing makes the nodes read
// it after the damage, so they still list their copies.
func DamageSnapshotOfAWorkload(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		r := newBareRun(t, 3, testcluster.Companies(1))
		at := r.allocatePage()
		page := r.writeRandomPage(at)
		r.mustSnap(workloadPrefix + "model")
		r.writeRandomPage(at)           // from now on, only the snapshot has the old page
		time.Sleep(2 * damageDetection) // lets the nodes finish their first scrub, which would find the damage
		r.rotEverywhere(page)           // flips a bit in every copy of the page

		r.removeLostSnapshots() // the check under test: it reads every listed snapshot
		if got := r.result.Findings[Cluster]; len(got) != 1 || got[0].Check != history.Defect {
			t.Errorf("the findings are %v, want one defect", got)
		}
	})
}
