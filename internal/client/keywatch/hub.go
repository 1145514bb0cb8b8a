package keywatch

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/client/feed"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/tables/fanout"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// linger is how long a table stays in the polls after its last subscriber has left. An abandoned poll occupies its owner for
	// up to a second, so a program that waits for one lock after another must not start new polls each time.
	linger = 250 * time.Millisecond
	// maxReads bounds the pages and the replays that a Hub reads at once.
	maxReads = 8
	// requestTimeout limits one attempt of a read. A watch retries until it is closed.
	requestTimeout = 30 * time.Second
)

// Hub holds the watches and notifiers of one client. It is safe for concurrent use.
//
// Opening a subscriber retains its table, and closing it releases the table. While the Hub has any table, it runs one poller for
// each company. The pollers pass the changes to the Board, which queues them for the watches.
type Hub struct {
	store  *kv.Store
	source feed.Source

	mu            sync.Mutex        // guards the fields below, and the mutable fields of pollers, tables, watches and notifiers
	reads         chan struct{}     // a semaphore for maxReads
	board         fanout.Board      // has the cursor of each feed, and the queue of each watch
	tables        map[string]*table // by table.id
	filter        []byte            // the IDs in tables, concatenated; each poll asks only for these tables
	filterVersion int               // grows when a table is added: replies to earlier polls lack its changes
	pollers       map[message.CompanyID]*poller
	checked       *message.Directory // the last directory that reconcile has seen
	watches       int                // the number of open watches, of all tables
}

// table is a table that has subscribers, or had some until a moment ago.
type table struct {
	id, name  string          // id is kv.Schema.Prefix, the bytes with which the table's stored keys begin
	ctx       context.Context // ends when the table leaves the Hub
	cancel    context.CancelFunc
	watches   map[*Watch]bool
	notifiers map[string]map[*Notifier]bool // by stored key
	companies []message.CompanyID           // those that may have its keys; set by reconcile
	idle      *time.Timer                   // runs while there are no subscribers, and then removes the table

	// unreachableSince is the time of the last reply from the unreachable company that has been silent for longest. It is zero if
	// all of the table's companies reply. checkReach sets it.
	unreachableSince time.Time

	nextBarrier *barrier // the one that callers wait for, if it has not begun
	inBarrier   bool     // runBarriers is running
}

// New returns a Hub that reads through store and polls through source. It sends nothing.
func New(store *kv.Store) *Hub { return &Hub{store: store, source: feed.Source{Client: store.Client}} }

// retain returns the entry of a table, to which the caller then adds a subscriber. h.mu must be held.
func (h *Hub) retain(s *kv.Schema) *table {
	t := h.tables[s.Prefix]
	if t == nil {
		if h.tables == nil { // the Hub's first use
			h.tables = map[string]*table{}
			h.pollers = map[message.CompanyID]*poller{}
			h.reads = make(chan struct{}, maxReads)
			h.board.Limit = h.store.Thresholds().WatchBytes
		}
		t = &table{
			id:        s.Prefix,
			name:      s.Name,
			watches:   map[*Watch]bool{},
			notifiers: map[string]map[*Notifier]bool{},
		}
		t.ctx, t.cancel = context.WithCancel(context.Background())

		// Add the table, and abandon the polls in progress, because they do not ask for it.
		h.tables[t.id] = t
		h.filterVersion++
		for _, p := range h.pollers {
			wait.Signal(p.interrupt)
		}
		h.tablesChanged()
	}

	if t.idle != nil { // cancel the removal that release has scheduled
		t.idle.Stop()
		t.idle = nil
	}
	return t
}

// release schedules the removal of a table that has no subscribers left. h.mu must be held.
func (h *Hub) release(t *table) {
	if len(t.watches)+len(t.notifiers) > 0 {
		return
	}
	var idle *time.Timer
	idle = time.AfterFunc(linger, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if t.idle == idle { // otherwise the table has been retained again
			t.cancel()
			delete(h.tables, t.id)
			h.tablesChanged()
		}
	})
	t.idle = idle
}

// tablesChanged rebuilds the filter of the polls after a table was added or removed. h.mu must be held.
func (h *Hub) tablesChanged() {
	ids := slices.Sorted(maps.Keys(h.tables))
	h.filter = []byte(strings.Join(ids, ""))
	// A poll can name at most MaxTables tables, which is also the limit of a cluster. The Hub has more only if it still lists
	// dropped ones. Without a filter, a poll asks for all tables.
	if len(h.tables) > message.MaxTables {
		h.filter = nil
	}
	h.checked = nil // makes reconcile run even if the directory is unchanged
	h.reconcile()
}

// reconcile adapts the Hub to the cached directory: it starts and stops pollers, and ends the watches of dropped tables. It polls
// every company, so that a feed is already running when a table spreads to it. h.mu must be held.
func (h *Hub) reconcile() {
	d := h.store.Directory()
	if d == h.checked {
		return
	}
	h.checked = d

	for id, p := range h.pollers {
		if len(h.tables) == 0 || d.Company(id) == nil {
			h.stopPoller(p)
		}
	}
	for _, c := range d.Companies {
		if c.ID != 0 && len(h.tables) > 0 && h.pollers[c.ID] == nil { // company 0, the directory, has no keys
			h.startPoller(c.ID)
		}
	}

	for _, t := range h.tables {
		if s, err := h.schema(d, t); err != nil {
			t.fail(err)
		} else {
			t.companies = s.CompanyIDs()
		}
	}
	h.checkReach()
}

// schema returns the schema of a table in d. It fails if the table has been dropped, even if its name is in use again.
func (h *Hub) schema(d *message.Directory, t *table) (*kv.Schema, error) {
	s, err := h.store.FindTable(d, t.name)
	if err != nil || s.Prefix != t.id {
		return nil, t.droppedError()
	}
	return s, nil
}

func (t *table) droppedError() error {
	return message.Errorf(message.Missing, "the watch has ended because table %s was dropped; run `kv tables` to list the tables", t.name)
}

// fail ends all watches of the table. h.mu must be held.
func (t *table) fail(err error) {
	for w := range t.watches {
		w.fail(err)
	}
}

// checkReach updates each table's unreachableSince from its pollers. If a table has become unreachable or reachable again, it
// wakes its watches, whose Next reports that. h.mu must be held.
func (h *Hub) checkReach() {
	for _, t := range h.tables {
		var since time.Time
		for _, c := range t.companies {
			p := h.pollers[c]
			if p == nil || !p.unreachable {
				continue
			}
			if since.IsZero() || p.lastReply.Before(since) {
				since = p.lastReply
			}
		}

		if since.IsZero() != t.unreachableSince.IsZero() {
			for w := range t.watches {
				wait.Signal(w.wake)
			}
		}
		t.unreachableSince = since
	}
}
