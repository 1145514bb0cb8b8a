package matrix

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// maxSnapshotWrites is far more than the client of a small snapshot writes to the network.
const maxSnapshotWrites = 200

// CrashSnapshotClientAfterEachWrite crashes the client of a snapshot at every point. In the first cluster it crashes after its
// first write to the network, in the next after its second, and so on, until a client finishes. Each case then takes another
// snapshot, which shares a page with whatever the crashed client has left behind. If that page is damaged in all copies, every
// snapshot that has it must be reported as lost. Otherwise all must be readable.
func CrashSnapshotClientAfterEachWrite(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		t.Run(fmt.Sprint("damaged ", damaged), func(t *testing.T) {
			finished := false
			for writes := int64(1); !finished && writes <= maxSnapshotWrites; writes++ {
				// Subtest runs in parallel and returns at once. The Run around it waits, so that the loop sees finished.
				t.Run(fmt.Sprint(writes), func(t *testing.T) {
					testcluster.Subtest(t, "writes", func(t *testing.T) {
						finished = !crashSnapshotClient(t, writes, damaged)
						if !finished && writes == maxSnapshotWrites {
							t.Errorf("the client has crashed after %d writes, want it to finish before that", writes)
						}
					})
				})
			}
		})
	}
}

// crashSnapshotClient runs one case, and reports whether the crash came before the end of the snapshot.
func crashSnapshotClient(t *testing.T, writes int64, damaged bool) (crashed bool) {
	// Give the snapshot as many steps as possible to crash in: the cluster has signed registers and an earlier restore, and a
	// writer keeps changing a block and a register, so that no two snapshots are the same.
	r := newBareRun(t, 5, testcluster.Companies(6), signed, smallSnapshotFiles)
	defer r.expectNoFindings()
	at := r.allocatePage()
	counter := r.allocatePage()
	r.writeRegister(ownRegisters, "first")
	testcluster.Must[client.Restored](t)(r.admin.Restore(r.ctx, r.mustSnap("")))
	stopWriting := r.keepWriting(counter)
	defer stopWriting()

	// Take the snapshot whose client crashes. crashClient kills the client after that many writes to the network.
	const note = "of the crashed client"
	page := r.writeRandomPage(at)
	snap := func(ctx context.Context, c *client.Conn) error {
		_, err := c.Snap(ctx, note)
		return err
	}
	_, err := r.crashClient(r.ctx, snap, writes)
	crashed = err != nil

	var retry string // the ID of the second snapshot
	r.await("take the snapshot again", func(ctx context.Context) error {
		s, err := r.admin.Snap(ctx, "")
		retry = s.ID
		return err
	})
	r.writeRandomPage(at) // from now on, only the snapshots have the old page
	r.compareReplicas()   // waits for all replicas, because one that still had the old page could repair the snapshots
	r.awaitCopies()
	if damaged {
		r.rotEverywhere(page)
		// A restore finds the damage and is refused. That makes the nodes check their other snapshots.
		r.expectRefusal(snapshot{id: retry})
		time.Sleep(time.Second)
	}

	// The listing must be right both before and after the second snapshot is removed.
	expectListing := func() {
		for _, s := range r.keptSnapshots() {
			hasPage := s.ID == retry || s.Note == note
			r.expectCopies(s, damaged && hasPage)
			if s.Note == note {
				t.Logf("snapshot %.8s is listed with %d copies; its client has crashed: %t", s.ID, s.Copies, crashed)
			}
		}
	}
	expectListing()
	r.operate("remove the second snapshot", func(ctx context.Context) error { return r.admin.DropSnapshot(ctx, retry) })
	time.Sleep(time.Second) // the nodes delete its chunks
	expectListing()
	return crashed
}

// smallSnapshotFiles makes a removal compact files, and a read take many requests.
func smallSnapshotFiles(s *message.Settings) {
	s.Thresholds.PackBytes = message.PageSize
	s.Thresholds.FetchChunks = 4
}

// keepWriting changes a block and a register until stop is called.
func (r *run) keepWriting(at message.Addr) (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	conn := r.Dial(1)
	var writer sync.WaitGroup
	writer.Go(func() {
		for n := 0; wait.Sleep(ctx, 50*time.Millisecond); n++ {
			value := fmt.Append(nil, n)
			_, _ = conn.WriteAt(ctx, value, at) // the freeze of a crashed client may refuse it
			_, _ = conn.WriteRegister(ctx, ownRegisters+1, value)
		}
	})
	return func() {
		cancel()
		writer.Wait()
	}
}

// expectCopies checks that a snapshot is either lost and listed without copies, or readable and listed with all of them.
func (r *run) expectCopies(s client.KeptSnapshot, lost bool) {
	unreadable := r.readError(s.ID)
	if lost && (s.Copies != 0 || unreadable == nil) {
		r.T.Errorf("damaged snapshot %.8s (%q) has %d copies, and reading it returns %v; want no copies and an error",
			s.ID, s.Note, s.Copies, unreadable)
	}
	if !lost && (s.Copies < s.Wanted || unreadable != nil) {
		r.T.Errorf("intact snapshot %.8s (%q) has %d copies, and reading it returns %v; want %d copies and no error",
			s.ID, s.Note, s.Copies, unreadable, s.Wanted)
	}
}

func (r *run) expectNoFindings() {
	if got := r.result.Findings[Cluster]; len(got) > 0 {
		r.T.Errorf("the findings are %v, want none", got)
	}
}
