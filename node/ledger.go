package node

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"dmalloc/internal/core/chain"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/powerfs"
	"dmalloc/internal/server/store"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// ledger is what this node can prove: the leaves of the companies that it owns, and the key with which it signs their roots.
//
//	an entry is applied ─▶ applied ─▶ files
//	a snapshot of Raft is taken ─▶ keep: the files are on the disk before the log is cut
//	a state comes from elsewhere ─▶ adopt ─▶ run fetches the leaves that are missing here
type ledger struct {
	n    *Node
	key  *chain.Key
	wake chan struct{} // something is missing; has room for one

	mu    sync.Mutex // guards files
	files *store.Ledger
}

const (
	ledgerDir = "receipts"    // in the node's directory
	keyFile   = "signing.key" // beside it
)

func openLedger(n *Node) (*ledger, error) {
	key, err := signingKey(n.cfg.Dir, chain.NodeName(n.cfg.Settings.Cluster, n.cfg.ID))
	if err != nil {
		return nil, err
	}
	l := &ledger{n: n, key: key, wake: make(chan struct{}, 1)}
	l.look()
	return l, nil
}

// signingKey reads the node's key, or makes it where there is none.
func signingKey(dir, name string) (*chain.Key, error) {
	path := filepath.Join(dir, keyFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		seed := make([]byte, chain.SeedSize)
		if _, err := rand.Read(seed); err != nil {
			return nil, fmt.Errorf("draw a key to sign receipts: %w", err)
		}
		b = []byte(hex.EncodeToString(seed) + "\n")
		err = powerfs.ReplaceFile(path, b)
	}
	if err != nil {
		return nil, fmt.Errorf("keep the key that signs receipts: %w", err)
	}
	seed, err := hex.DecodeString(strings.TrimSpace(string(b)))
	if err != nil || len(seed) != chain.SeedSize {
		return nil, message.Errorf(message.Corrupt, "%s is damaged; remove it, and the node makes a new key: then write a new file of keys with `keys FILE`", path)
	}
	return chain.NewKey(name, seed)
}

// store opens the files when somebody needs them first: most clusters have no receipt.
func (l *ledger) store() (*store.Ledger, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.files != nil {
		return l.files, nil
	}
	s, err := store.OpenLedger(filepath.Join(l.n.cfg.Dir, ledgerDir), nil)
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", l.n.cfg.ID, err)
	}
	l.files = s
	return s, nil
}

// empty says whether this node has never had a leaf.
func (l *ledger) empty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.files != nil {
		return false
	}
	_, err := os.Stat(filepath.Join(l.n.cfg.Dir, ledgerDir))
	return errors.Is(err, fs.ErrNotExist)
}

func (l *ledger) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.files == nil {
		return nil
	}
	return l.files.Close()
}

// applied keeps the leaves of an entry. It is the one thing about an entry that waits for a disk, and only entries with receipts do.
// What cannot be kept ends the node, as with the log: it could never be proved again.
func (l *ledger) applied(id message.CompanyID, leaves []company.ReceiptLeaf) {
	if len(leaves) == 0 {
		return
	}
	s, err := l.store()
	if err == nil {
		err = s.Put(id, leaves)
	}
	if err != nil {
		l.n.fail(fmt.Errorf("keep the receipts of company %s: %w; make room on the disk, or replace it", id, err))
	}
}

// keep has the leaves on the disk before the log is cut that they came from.
func (l *ledger) keep(message.CompanyID) error {
	if l.empty() {
		return nil
	}
	s, err := l.store()
	if err == nil {
		err = s.Sync()
	}
	if err != nil {
		l.n.cfg.Log.Warn("the log is not shortened, for receipts could not be written", "error", err)
	}
	return err
}

// adopt takes in the tree of a company whose state came from elsewhere.
func (l *ledger) adopt(r *owner.Replica) {
	now, edge := treeOf(r)
	if now.Size == 0 {
		return
	}
	s, err := l.store()
	if err == nil {
		err = s.Adopt(store.Tree{Company: r.ID, Generation: now.Origin.Generation}, edge)
	}
	if err != nil {
		l.n.fail(fmt.Errorf("keep the receipts of company %s: %w; make room on the disk, or replace it", r.ID, err))
		return
	}
	l.look()
}

// treeOf is the tree of a company as its owner here has it.
func treeOf(r *owner.Replica) (now chain.Checkpoint, edge chain.Edge) {
	r.View(func(m owner.Machine) {
		if h, ok := m.(*owner.Heap); ok {
			now, edge = h.Company.Ledger()
		}
	})
	return now, edge
}

func (l *ledger) look() {
	wait.Signal(l.wake)
}
