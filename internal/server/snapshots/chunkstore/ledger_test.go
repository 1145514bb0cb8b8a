package chunkstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/message"
)

var testTree = Tree{Company: 1}

// history is a company's leaves, and the edge after them.
type history struct {
	leaves []company.ReceiptLeaf
	edge   translog.Edge
}

// grow appends n leaves, and returns them.
func (h *history) grow(n int, text string) []company.ReceiptLeaf {
	for range n {
		leaf := company.ReceiptLeaf{Number: h.edge.Size(), Text: fmt.Append(nil, text, h.edge.Size())}
		leaf.Hashes = h.edge.Append(translog.HashOf(leaf.Text))
		h.leaves = append(h.leaves, leaf)
	}
	return h.leaves[len(h.leaves)-n:]
}

func (h *history) root() translog.Hash { return h.edge.Checkpoint(translog.Origin{}).Root }

// complete calls Complete for the whole history.
func (h *history) complete(l *Ledger, sources ...LeafSource) error {
	return l.Complete(testTree, h.edge.Size(), h.root(), sources)
}

// wantProvable checks that a ledger proves every leaf.
func (h *history) wantProvable(t *testing.T, l *Ledger) {
	t.Helper()
	for _, leaf := range h.leaves {
		text, err := l.Leaf(testTree, leaf.Number)
		succeed(t, err)
		proof, err := tlog.ProveRecord(h.edge.Size(), leaf.Number, l.Hashes(testTree))
		succeed(t, err)
		succeed(t, tlog.CheckRecord(proof, h.edge.Size(), h.root(), leaf.Number, translog.HashOf(text)))
	}
}

// peer is a LeafSource that sends ten leaves at a time.
type peer struct {
	h    *history
	l    *Ledger
	sent int
}

func newPeer(t *testing.T, h *history) *peer {
	l := openLedger(t, vfs.NewMem())
	succeed(t, l.Put(testTree.Company, h.leaves))
	return &peer{h: h, l: l}
}

func (p *peer) Leaves(from int64) (texts [][]byte, err error) {
	for _, leaf := range p.h.leaves[from:min(from+10, p.h.edge.Size())] {
		texts = append(texts, leaf.Text)
	}
	p.sent += len(texts)
	return texts, nil
}

func (p *peer) Extends(old int64) (tlog.TreeProof, error) {
	return tlog.ProveTree(p.h.edge.Size(), old, p.l.Hashes(testTree))
}

func openLedger(t *testing.T, files vfs.FS) *Ledger {
	t.Helper()
	l, err := OpenLedger(LedgerConfig{Dir: "/ledger", Files: files})
	succeed(t, err)
	t.Cleanup(func() { succeed(t, l.Close()) })
	return l
}

// LEDGER3
func TestCompleteFetchesOnlyWhatIsMissing(t *testing.T) {
	var h history
	h.grow(100, "leaf")
	l := openLedger(t, vfs.NewMem())
	succeed(t, l.Put(testTree.Company, slices.Concat(h.leaves[:20], h.leaves[40:70], h.leaves[80:])))
	succeed(t, l.Sync())
	if err := h.complete(l); message.CodeOf(err) != message.Missing {
		t.Errorf("Complete without a source = %v, want Missing", err)
	}

	source := newPeer(t, &h)
	succeed(t, h.complete(l, source))
	h.wantProvable(t, l)
	if source.sent != 30 {
		t.Errorf("the source has sent %d leaves, want 30", source.sent)
	}
}

// LEDGER2
func TestCompleteStoresNoWrongLeaf(t *testing.T) {
	var h, forged history
	h.grow(50, "leaf")
	forged.grow(50, "forged")
	l := openLedger(t, vfs.NewMem())
	if err := h.complete(l, newPeer(t, &forged)); message.CodeOf(err) != message.Corrupt {
		t.Errorf("Complete from a forged tree = %v, want Corrupt", err)
	}
	if size, err := l.Size(testTree, 50); size != 0 || err != nil || l.Damage() != nil {
		t.Errorf("the ledger has %d leaves (%v) and the damage %v, want none", size, err, l.Damage())
	}

	succeed(t, h.complete(l, newPeer(t, &forged), newPeer(t, &h)))
	h.wantProvable(t, l)
}

func TestCompleteReplacesTheLeavesOfADivergedReplica(t *testing.T) {
	var h, diverged history
	h.grow(50, "leaf")
	l := openLedger(t, vfs.NewMem())
	succeed(t, l.Put(testTree.Company, diverged.grow(50, "diverged")))
	succeed(t, l.Sync())

	succeed(t, h.complete(l, newPeer(t, &h)))
	h.wantProvable(t, l)
}

// DATABASE4: a compaction meets the damage. The leaves of the other blocks survive, and so do those that were only in memory.
func TestLedgerIsReplacedWhileInUse(t *testing.T) {
	var h history
	files := vfs.NewMem()
	found := make(chan struct{})
	old, err := OpenLedger(LedgerConfig{Dir: "/ledger", Files: files, OnDamage: func() { close(found) }})
	succeed(t, err)
	defer old.Close()
	succeed(t, old.Put(testTree.Company, h.grow(1000, "leaf")))
	succeed(t, old.Sync())

	f, err := files.OpenReadWrite("/ledger/"+old.db.tableFiles()[0], vfs.WriteCategoryUnspecified)
	succeed(t, err)
	_, err = f.WriteAt([]byte("damage"), 20_000)
	succeed(t, errors.Join(err, f.Close()))

	succeed(t, old.Put(testTree.Company, h.grow(1, "leaf")))
	succeed(t, old.Sync())
	for range 50 { // Pebble would stall writes after 12 tables
		if old.Put(testTree.Company, h.grow(1, "leaf")) != nil || old.Sync() != nil {
			break
		}
	}
	<-found
	if err := old.Put(testTree.Company, h.grow(1, "leaf")); message.CodeOf(err) != message.Corrupt {
		t.Fatalf("Put = %v, want Corrupt", err)
	}

	succeed(t, old.SetAside())
	l := openLedger(t, files)
	_, err = l.Salvage([]*Ledger{old})
	succeed(t, err)
	source := newPeer(t, &h)
	succeed(t, h.complete(l, source))
	h.wantProvable(t, l)
	if source.sent > 100 {
		t.Errorf("%d leaves had to be fetched, want those of one block", source.sent)
	}
}

func TestSalvageKeepsLeavesOfADeletedDirectory(t *testing.T) {
	var h history
	dir := t.TempDir() + "/ledger"
	old, err := OpenLedger(LedgerConfig{Dir: dir})
	succeed(t, err)
	defer old.Close()
	succeed(t, old.Put(testTree.Company, h.grow(10, "only in memory")))
	succeed(t, Discard(dir))
	if err := old.Sync(); message.CodeOf(err) != message.Corrupt {
		t.Fatalf("Sync = %v, want Corrupt", err)
	}

	succeed(t, old.SetAside())
	l, err := OpenLedger(LedgerConfig{Dir: dir})
	succeed(t, err)
	defer l.Close()
	_, err = l.Salvage([]*Ledger{old})
	succeed(t, err)
	h.wantProvable(t, l)
}

// DATABASE4: on a full disk, Put fails instead of waiting or filling the memory.
func TestLedgerDoesNotStallOnAFullDisk(t *testing.T) {
	var full atomic.Bool
	l := openLedger(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, tableSuffix) {
			return syscall.ENOSPC
		}
		return nil
	})))
	full.Store(true)

	const leafBytes = 1 << 20
	leaf := company.ReceiptLeaf{Text: make([]byte, leafBytes)}
	var err error
	for ; err == nil && leaf.Number*leafBytes < 3*flushBytes; leaf.Number++ {
		err = l.Put(testTree.Company, []company.ReceiptLeaf{leaf})
	}
	if !errors.Is(err, syscall.ENOSPC) || l.Damage() != nil {
		t.Errorf("Put = %v with the damage %v, want a full disk and no damage", err, l.Damage())
	}
	full.Store(false)
}
