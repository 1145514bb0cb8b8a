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

	mu    sync.Mutex         // guards the next three fields
	files *chunkstore.Ledger // nil until openStore has opened it
	// retired are the stores that this process has set aside, and whose leaves it has yet to copy to files. The latest of those
	// leaves are only in memory.
	retired []*chunkstore.Ledger
	// salvageDue says that stores have been set aside, whether by this process or by an earlier one, and that files may lack
	// leaves that they have.
	salvageDue bool

	salvaged []string          // the directories of the stores that have been copied; used only by the backfill loop
	patrol   chunkstore.Patrol // the periodic search for damage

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
		Tick:    l.tick,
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

// applied is the hook that runs after a replica has applied log entries. It stores the Merkle tree leaves that they produced.
// No other part of applying an entry waits for the disk, and only entries with receipts have leaves.
func (l *Ledger) applied(id message.CompanyID, a *company.Applied) {
	if len(a.Leaves) == 0 {
		return
	}
	if !l.write(id, func(s *chunkstore.Ledger) error { return s.Put(id, a.Leaves) }) {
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
	if err == nil && len(l.retiredStores()) > 0 {
		err = errors.New("the node is still copying the receipts from its damaged store")
	}
	if err != nil {
		l.host.Log().Warn("log compaction skipped because receipts could not be written", "error", err)
	}
	return err
}

// Adopt is for a replica whose state came from a Raft snapshot, or from a restore or recovery. Such a state has only the right
// edge of the tree. Adopt stores that edge, and schedules the backfill of the leaves that this node lacks.
func (l *Ledger) Adopt(r *owner.Replica) {
	checkpoint, edge, err := treeHead(r)
	if err != nil { // the replica is withdrawn, and Adopt is called again for the state that repairs it
		return
	}
	if l.hasLeaves(checkpoint) && l.write(r.ID, func(s *chunkstore.Ledger) error { return s.Adopt(treeOf(checkpoint), edge) }) {
		l.requestBackfill(r.ID)
	}
}

// hasLeaves reports whether the nodes should have leaves of a tree. A snapshot that was loaded from another cluster has the edge
// of that cluster's tree, but no node here has its leaves.
func (l *Ledger) hasLeaves(c translog.Checkpoint) bool {
	return c.Size > 0 && c.Origin.Cluster == l.cluster
}

// treeHead returns the current checkpoint and right edge of a replica's tree. It fails if the replica is withdrawn.
func treeHead(r *owner.Replica) (checkpoint translog.Checkpoint, edge translog.Edge, err error) {
	err = service.View(r, func(c *company.Company) {
		checkpoint, edge = c.ReceiptCheckpoint()
	})
	return checkpoint, edge, err
}

// requestBackfill notes that a company may lack leaves, and wakes the backfill loop.
func (l *Ledger) requestBackfill(id message.CompanyID) {
	l.fetchMu.Lock()
	defer l.fetchMu.Unlock()
	l.fetches[id] = service.Fetch{}
	wait.Signal(l.wake)
}
