package owner

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"

	"dmalloc/internal/testing/memdir"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// A node that is killed at any step of deleting a replica can restart and complete the deletion.
func TestInterruptedDropResumes(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	for _, snapshot := range []bool{false, true} {
		t.Run(fmt.Sprintf("snapshot %v", snapshot), func(t *testing.T) {
			dir := memdir.New(t)
			h, r, _, err := openSingleNode(singleNodeConfig(dir))
			if err != nil {
				t.Fatal(err)
			}
			awaitCaughtUp(t, r)
			for seq := range uint64(10) {
				if code := propose(r, seq, 100); code != message.Done {
					t.Fatalf("write %d: %s", seq, code)
				}
			}
			if snapshot {
				s, err := h.nh.RequestSnapshot(1, dragonboat.SnapshotOption{}, h.scheduler.timeout(10*time.Second))
				if err != nil {
					t.Fatal(err)
				}
				<-s.ResultC()
			}
			whole := readTree(t, dir)
			drop(t, h)
			h.Close()
			dropped := readTree(t, dir)

			// Dragonboat deletes the bootstrap record, marks the snapshot directory as deleted, and then empties it.
			images := map[string]tree{"nothing deleted": whole, "all deleted": dropped, "the founders deleted": withoutFiles(whole, "BOOTSTRAP")}
			marked := withoutFiles(whole, "BOOTSTRAP")
			for p, b := range dropped {
				if strings.Contains(p, "DELETED") {
					marked[p] = b
				}
			}
			images["marked"] = marked
			images["a part of the snapshot deleted"] = withoutFiles(marked, "metadata")
			images["half a mark"] = withEmptyMarker(marked)
			for name, image := range images {
				again := memdir.New(t)
				if err := image.save(again); err != nil {
					t.Fatal(err)
				}
				cfg := singleNodeConfig(again)
				cfg.Leaving = []Assignment{{Company: 1, Replica: 1}}
				h, err := Open(cfg)
				if err != nil {
					t.Errorf("%s: %v", name, err)
					continue
				}
				drop(t, h)
				if kept := h.StoredReplicas(); len(kept) > 0 {
					t.Errorf("%s: it keeps %v", name, kept)
				}
				h.Close()
				if h, err = Open(singleNodeConfig(again)); err != nil { // Leaving is no longer needed
					t.Errorf("%s: later: %v", name, err)
					continue
				}
				h.Close()
			}
			again := memdir.New(t)
			if err := images["the founders deleted"].save(again); err != nil {
				t.Fatal(err)
			}
			if h, err := Open(singleNodeConfig(again)); !isDamage(err) {
				t.Errorf("of one that is not about to be deleted the founders are missed: %v", err)
				if h != nil {
					h.Close()
				}
			}
		})
	}
}

// An old and a new replica of a company can both have a log, if the deletion of the old one has not finished. The Host knows
// both, and can drop the old one while the new one runs.
func TestTwoReplicasOfACompany(t *testing.T) {
	dir := memdir.New(t)
	h, r, _, err := openSingleNode(singleNodeConfig(dir))
	if err != nil {
		t.Fatal(err)
	}
	awaitCaughtUp(t, r)
	h.Close()
	if h, err = Open(singleNodeConfig(dir)); err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	if _, err = h.Start(Assignment{Company: 1, Replica: 2, Join: true}, &seqMachine{}); err != nil {
		t.Fatal(err)
	}
	if !h.HasLog(1, 0, 1) || !h.HasLog(1, 0, 2) || h.HasLog(1, 0, 3) || h.HasLog(2, 0, 1) {
		t.Errorf("it keeps 1 and 2 of company 1: %v, %v", h.HasLog(1, 0, 1), h.HasLog(1, 0, 2))
	}
	drop(t, h)
	if h.HasLog(1, 0, 1) || !h.HasLog(1, 0, 2) {
		t.Errorf("it keeps 2 of company 1: %v, and 1: %v", h.HasLog(1, 0, 2), h.HasLog(1, 0, 1))
	}
}

func drop(t *testing.T, h *Host) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := h.Drop(ctx, 1, 0, 1); err != nil {
		t.Fatal(err)
	}
}

// withoutFiles returns a copy of a tree without the files whose name contains part.
func withoutFiles(from tree, part string) tree {
	to := tree{}
	for p, b := range from {
		if !strings.Contains(filepath.Base(p), part) {
			to[p] = b
		}
	}
	return to
}

// withEmptyMarker returns a copy of a tree in which the deletion marker is empty, as a kill can leave it.
func withEmptyMarker(from tree) tree {
	to := withoutFiles(from, "\x00")
	for p := range to {
		if strings.Contains(p, "DELETED") {
			to[p] = ""
		}
	}
	return to
}
