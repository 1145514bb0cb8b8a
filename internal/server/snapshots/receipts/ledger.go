package receipts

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

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Ledger stores the leaves of the companies that have a replica on this node, and holds the key that signs their roots.
type Ledger struct {
	host    service.Host
	cluster string
	fail    func(error) // stops the node
	key     *translog.Key
	wake    chan struct{} // requests a backfill; capacity 1

	mu    sync.Mutex         // guards files
	files *chunkstore.Ledger // nil until openStore has opened it

	fetchMu sync.Mutex                          // not mu, which is held while the store opens
	fetches map[message.CompanyID]service.Fetch // the companies that may lack leaves, with the outcome of fetching them
}

const (
	ledgerDir = "receipts"    // in the node's data directory
	keyFile   = "signing.key" // in the node's data directory
)

// Open loads the node's signing key, or creates one. cluster is the cluster's ID. The ledger calls fail if it cannot store
// a leaf, and the node must then stop.
func Open(host service.Host, cluster string, fail func(error)) (*Ledger, error) {
	key, err := loadOrCreateKey(host.Dir(), translog.NodeName(cluster, host.ID()))
	if err != nil {
		return nil, err
	}
	l := &Ledger{
		host:    host,
		cluster: cluster,
		fail:    fail,
		key:     key,
		wake:    make(chan struct{}, 1),
		fetches: map[message.CompanyID]service.Fetch{},
	}
	wait.Signal(l.wake) // the previous run may have left gaps
	return l, nil
}

// Service returns the ledger's handlers and hooks.
func (l *Ledger) Service() service.Service {
	return service.Service{
		Name: "receipts",
		Handlers: map[message.Op]service.Handler{
			message.SIGN:   l.handleSign,
			message.PROVE:  l.handleProve,
			message.LEAVES: l.handleLeaves,
		},
		Run:     l.backfillLoop,
		Applied: l.applied,
		Restored: func(id message.CompanyID) {
			if r := l.host.Replica(id); r != nil {
				l.Adopt(r)
			}
		},
		Missing: l.missing,
		Close:   l.close,
	}
}

// Key returns the node's signing key.
func (l *Ledger) Key() *translog.Key { return l.key }

// loadOrCreateKey reads the node's signing key, and creates it if the file does not exist.
func loadOrCreateKey(dir, name string) (*translog.Key, error) {
	path := filepath.Join(dir, keyFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		seed := make([]byte, translog.SeedSize)
		if _, err := rand.Read(seed); err != nil {
			return nil, fmt.Errorf("generate the receipt signing key: %w", err)
		}
		b = []byte(hex.EncodeToString(seed) + "\n")
		err = powerfs.ReplaceFile(path, b)
	}
	if err != nil {
		return nil, fmt.Errorf("save the receipt signing key: %w", err)
	}

	seed, err := hex.DecodeString(strings.TrimSpace(string(b)))
	if err != nil || len(seed) != translog.SeedSize {
		return nil, message.Errorf(message.Corrupt, "%s is corrupt; remove it so that the node generates a new key, then write a new key file with `keys FILE`", path)
	}
	return translog.NewKey(name, seed)
}

// openStore opens the store on first use, because most clusters never issue a receipt.
func (l *Ledger) openStore() (*chunkstore.Ledger, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.files != nil {
		return l.files, nil
	}
	s, err := chunkstore.OpenLedger(filepath.Join(l.host.Dir(), ledgerDir), nil)
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", l.host.ID(), err)
	}
	l.files = s
	return s, nil
}

// empty reports whether this node has never stored a leaf.
func (l *Ledger) empty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.files != nil {
		return false
	}
	_, err := os.Stat(filepath.Join(l.host.Dir(), ledgerDir))
	return errors.Is(err, fs.ErrNotExist)
}

func (l *Ledger) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.files == nil {
		return nil
	}
	return l.files.Close()
}

// applied is the hook that runs after a replica has applied log entries. It stores the Merkle tree leaves that they produced.
// No other part of applying an entry waits for the disk, and only entries with receipts have leaves. If the write fails, the
// node stops (RECEIPTS3).
func (l *Ledger) applied(id message.CompanyID, a *company.Applied) {
	if len(a.Leaves) == 0 {
		return
	}
	s, err := l.openStore()
	if err == nil {
		err = s.Put(id, a.Leaves)
	}
	if err != nil {
		l.fail(fmt.Errorf("store the receipts of company %s: %w; free some disk space, or replace the disk", id, err))
		return
	}

	// The first leaf of a later generation names the previous tree, whose leaves this node may lack.
	if first := a.Leaves[0]; first.Number == 0 && first.Generation > 0 {
		l.requestBackfill(id)
	}
}

// Sync makes all stored leaves durable. The node must call it before it truncates a company's log (RECEIPTS2). All companies
// share one store, so the argument is not needed.
func (l *Ledger) Sync(message.CompanyID) error {
	if l.empty() {
		return nil
	}
	s, err := l.openStore()
	if err == nil {
		err = s.Sync()
	}
	if err != nil {
		l.host.Log().Warn("log compaction skipped because receipts could not be written", "error", err)
	}
	return err
}

// Adopt is for a replica whose state came from a Raft snapshot, or from a restore or recovery. Such a state has only the right
// edge of the tree. Adopt stores that edge, and schedules the backfill of the leaves that this node lacks.
func (l *Ledger) Adopt(r *owner.Replica) {
	checkpoint, edge := treeHead(r)
	// A snapshot that was loaded from another cluster has the edge of that cluster's tree, but no node here has its leaves.
	if checkpoint.Size == 0 || checkpoint.Origin.Cluster != l.cluster {
		return
	}

	s, err := l.openStore()
	if err == nil {
		err = s.Adopt(treeOf(checkpoint), edge)
	}
	if err != nil {
		l.fail(fmt.Errorf("store the receipts of company %s: %w; free some disk space, or replace the disk", r.ID, err))
		return
	}
	l.requestBackfill(r.ID)
}

// treeHead returns the current checkpoint and right edge of a replica's tree.
func treeHead(r *owner.Replica) (checkpoint translog.Checkpoint, edge translog.Edge) {
	service.View(r, func(c *company.Company) {
		checkpoint, edge = c.ReceiptCheckpoint()
	})
	return checkpoint, edge
}

// requestBackfill notes that a company may lack leaves, and wakes the backfill loop.
func (l *Ledger) requestBackfill(id message.CompanyID) {
	l.fetchMu.Lock()
	defer l.fetchMu.Unlock()
	l.fetches[id] = service.Fetch{}
	wait.Signal(l.wake)
}
