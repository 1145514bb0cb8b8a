package receipts

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"

	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file opens the store of leaves, and replaces it if it is damaged:
//
//  1. openStore sets the damaged store aside, and opens an empty one, which takes the leaves of new entries at once.
//  2. salvage copies what can still be read. The logs are not compacted until it has the leaves that were only in memory.
//  3. The backfill fetches the rest from other nodes.
//  4. discardSalvaged deletes the damaged store.

func (l *Ledger) storePath() string { return filepath.Join(l.host.Dir(), ledgerDir) }

// openStore opens the store on first use, because most clusters never issue a receipt. It replaces a store that is damaged.
func (l *Ledger) openStore() (*chunkstore.Ledger, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.files != nil && l.files.Damage() == nil {
		return l.files, nil
	}
	if l.files != nil {
		if err := l.files.SetAside(); err != nil {
			return nil, fmt.Errorf("node %s: %w", l.host.ID(), err)
		}
		l.retired = append(l.retired, l.files)
		l.files = nil
	}

	s, err := chunkstore.OpenLedger(chunkstore.LedgerConfig{
		Dir:      l.storePath(),
		Context:  l.host.Context(),
		OnDamage: func() { wait.Signal(l.wake) }, // the backfill begins with openStore
		Log:      l.host.Log(),
	})
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", l.host.ID(), err)
	}
	l.files = s
	if len(chunkstore.FindSetAside(l.storePath())) > 0 {
		l.salvageDue = true
		wait.Signal(l.wake)
	}
	return s, nil
}

// write calls f with the store, and again with its replacement if the store turns out to be damaged. It reports whether f has
// succeeded. If not, it stops the node (RECEIPTS3).
func (l *Ledger) write(id message.CompanyID, f func(*chunkstore.Ledger) error) bool {
	s, err := l.openStore()
	if err == nil {
		err = f(s)
	}
	if err != nil && s != nil && s.Damage() != nil {
		if s, err = l.openStore(); err == nil {
			err = f(s)
		}
	}
	if err == nil {
		return true
	}

	advice := "remove the cause, and start the node again"
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		advice = "free some disk space, and start the node again"
	}
	l.fail(fmt.Errorf("store the receipts of company %s: %w; %s", id, err, advice))
	return false
}

// empty reports whether this node has never stored a leaf.
func (l *Ledger) empty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.files == nil && !chunkstore.Exists(l.storePath())
}

// tick starts the search for damage if it is due. It does not block.
func (l *Ledger) tick() {
	if !l.mu.TryLock() {
		return
	}
	s := l.files
	l.mu.Unlock()
	if s != nil {
		l.patrol.Tick(l.host, s, func() { wait.Signal(l.wake) })
	}
}

func (l *Ledger) retiredStores() []*chunkstore.Ledger {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.retired)
}

func (l *Ledger) isSalvageDue() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.salvageDue
}

// salvage copies to s what the stores that have been set aside still have, unless it has done so before.
func (l *Ledger) salvage(s *chunkstore.Ledger) error {
	if !l.isSalvageDue() {
		return nil
	}
	if err := l.adoptAll(s); err != nil {
		return err
	}
	retired := l.retiredStores()
	dirs, err := s.Salvage(retired)
	if err != nil {
		return err
	}
	l.salvaged = dirs

	l.mu.Lock()
	if l.files != s { // s is damaged too, so the next backfill starts again
		l.mu.Unlock()
		return s.Damage()
	}
	l.retired = nil
	l.salvageDue = false
	l.mu.Unlock()
	for _, old := range retired {
		_ = old.Close() // it is damaged, and no longer needed
	}
	return nil
}

// adoptAll gives a new store the right edge of each replica's tree, so that new receipts can be proven without the old leaves. It
// also reports the old leaves as missing.
func (l *Ledger) adoptAll(s *chunkstore.Ledger) error {
	for _, r := range l.host.Replicas() {
		head, edge, err := treeHead(r)
		if err != nil || !l.hasLeaves(head) { // a withdrawn replica gets an Adopt when it has been repaired
			continue
		}
		l.fetchMu.Lock()
		if _, known := l.fetches[r.ID]; !known {
			l.fetches[r.ID] = service.Fetch{}
		}
		l.fetchMu.Unlock()
		if err := s.Adopt(treeOf(head), edge); err != nil {
			return err
		}
	}
	return nil
}

// errStarting makes the backfill loop try again.
var errStarting = errors.New("the node has not started all of its replicas yet")

// discardSalvaged deletes the stores that have been copied. complete lists the companies of which the node has all
// leaves (RECEIPTS4).
func (l *Ledger) discardSalvaged(complete []message.CompanyID) error {
	if len(l.salvaged) == 0 {
		return nil
	}
	d := l.host.Directory()
	unchecked := func(c message.Company) bool {
		return slices.Contains(c.OwnerNodes(), l.host.ID()) && !slices.Contains(complete, c.ID)
	}
	if len(d.Companies) == 0 || slices.ContainsFunc(d.Companies, unchecked) {
		return errStarting
	}

	for _, dir := range l.salvaged {
		if err := chunkstore.Discard(dir); err != nil {
			return err
		}
		l.host.Log().Info("deleted a damaged store, because the node has all of its receipts again", "directory", dir)
	}
	l.salvaged = nil
	return nil
}

func (l *Ledger) close() (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, old := range l.retired {
		err = errors.Join(err, old.Close())
	}
	if l.files == nil {
		return err
	}
	return errors.Join(err, l.files.Close())
}
