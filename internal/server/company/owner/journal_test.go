package owner

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

const journalCompanies = 4

// openMany starts a node that is the only owner of several companies.
func openMany(t *testing.T, dir string, hasJournal bool) (h *Host, all []*Replica, states []*seqMachine) {
	t.Helper()
	cfg := singleNodeConfig(dir)
	cfg.HasJournal = hasJournal
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	for id := message.CompanyID(1); id <= journalCompanies; id++ {
		assignment, state := Assignment{Company: id, Replica: 1, Voting: true}, &seqMachine{}
		if _, kept := h.StoredReplicas()[id]; !kept {
			assignment.Founders = []message.Founder{{Node: 0, Replica: 1}}
		}
		r, err := h.Start(assignment, state)
		if err != nil {
			t.Fatal(err)
		}
		awaitCaughtUp(t, r)
		all, states = append(all, r), append(states, state)
	}
	return h, all, states
}

// writeUntilSharedSync writes to all companies concurrently, until some of the latest writes are durable only in the journal.
func writeUntilSharedSync(t *testing.T, h *Host, all []*Replica) (acknowledged []uint64) {
	for before := h.disk.journal.Commits().Writes; h.disk.journal.Commits().Writes == before; {
		seq := uint64(len(acknowledged) + 1)
		if seq > 10000 {
			t.Fatal("no sync was shared")
		}
		var wg sync.WaitGroup
		for _, r := range all {
			wg.Go(func() {
				if code := propose(r, seq, 10); code != message.Done {
					t.Errorf("company %s: %v", r.ID, code)
				}
			})
		}
		wg.Wait()
		acknowledged = append(acknowledged, seq)
	}
	return acknowledged
}

// copyAsIfKilled copies the files of a running node, and returns the new directory.
func copyAsIfKilled(t *testing.T, dir string) string {
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

func TestJournalRestoresUnsyncedLogs(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	dir := t.TempDir()
	h, all, _ := openMany(t, dir, false)
	end := sync.OnceFunc(h.Close)
	defer end()
	want := writeUntilSharedSync(t, h, all)
	whole := func(dir string, hasJournal bool) bool {
		h, all, states := openMany(t, dir, hasJournal)
		defer h.Close()
		is := true
		for i, r := range all {
			r.View(func(Machine) { is = is && slices.Equal(states[i].seqs, want) })
		}
		return is
	}
	if !whole(copyAsIfKilled(t, dir), true) {
		t.Error("something that was acknowledged is gone after a kill")
	}

	without := copyAsIfKilled(t, dir)
	if err := os.Remove(filepath.Join(without, journalFile)); err != nil {
		t.Fatal(err)
	}
	cfg := singleNodeConfig(without)
	cfg.HasJournal = true
	var damage *tanlog.DamageError
	if _, err := Open(cfg); !errors.As(err, &damage) {
		t.Errorf("without its journal: %v", err)
	}
	if whole(without, false) {
		t.Error("the logs had everything, so this shows nothing")
	}

	end()
	if err := os.Remove(filepath.Join(dir, journalFile)); err != nil {
		t.Fatal(err)
	}
	if !whole(dir, false) {
		t.Error("the logs need the journal after a clean end")
	}
}
