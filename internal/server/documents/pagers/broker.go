package pagers

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Limits of one namespace, so that a slow pager does not affect the others. Requests beyond them fail with Busy; jobTable.admits
// has the exceptions.
const (
	MaxJobs     = 4096     // reads and writes that wait for the pager
	MaxJobBytes = 64 << 20 // the size of those writes
	MaxWatches  = 1 << 17  // watched documents, counted once for each node or Go client that watches them
)

// clusterTimeout limits a read or a change of the cluster's state. It outlasts an election.
const clusterTimeout = 10 * time.Second

// cluster is what a broker needs of the cluster.
type cluster interface {
	// Table returns a table from the cached directory, or nil. RefreshTables updates that directory.
	Table(name string) *message.Table
	RefreshTables(ctx context.Context) error
	// Holder reads the lock of a namespace's pager linearizably. The token is 0 if the lock is free.
	Holder(ctx context.Context, namespace string) (token uint64, holder string, err error)
	// Open returns a document. key is the idempotency key for its change, or zero.
	Open(namespace, id string, key message.ClientID) (cachedDocument, error)
	// Go starts a goroutine that the node waits for, unless the node is stopping.
	Go(func()) bool
}

// cachedDocument is the cluster's copy of one of the pager's documents. CachedDocument of package client/documents implements
// it, and describes the methods.
type cachedDocument interface {
	Read(ctx context.Context) (paging.Cached, error)
	Check(c paging.Cached, kind paging.Kind, ifVersion uint64) error
	Swap(ctx context.Context, was paging.Cached, next []byte) (rev uint64, swapped bool, err error)
	RecordRefusal(ctx context.Context, why paging.Refusal) (paging.Refusal, error)
	RecordedRefusal(ctx context.Context) (why paging.Refusal, found bool, err error)
	Abandon(ctx context.Context) (rev uint64, applied bool, err error)
}

// broker holds the state of the namespaces that are in use during one period of leadership.
type broker struct {
	cluster cluster
	ctx     context.Context
	stop    context.CancelFunc
	graph   waitGraph

	mu         sync.Mutex // guards namespaces; taken before graph.mu
	namespaces map[string]*namespace
}

func newBroker(ctx context.Context, c cluster) *broker {
	b := &broker{cluster: c, namespaces: map[string]*namespace{}}
	b.graph.byHandle = map[string]*call{}
	b.graph.parents = map[*call]bool{}
	b.ctx, b.stop = context.WithCancel(ctx)
	return b
}

// steps maps each step of a PAGER request to its handler. PagerLocate is missing, because server.handle answers it by itself.
var steps = map[uint64]func(*namespace, *paging.Request) (paging.Reply, error){
	message.PagerRead:   (*namespace).submitRead,
	message.PagerWatch:  (*namespace).updateSession,
	message.PagerWrite:  (*namespace).submitWrite,
	message.PagerPoll:   (*namespace).poll,
	message.PagerCached: (*namespace).cachedOfCall,
	message.PagerAnswer: (*namespace).answer,
	message.PagerVerify: (*namespace).admitPush,
}

// serve handles a PAGER request of the given step (kind). It may wait for up to paging.MaxWait before it returns.
func (b *broker) serve(step uint64, data []byte) *paging.Reply {
	var r paging.Reply
	var n *namespace
	q, err := parseRequest(step, data)
	if err == nil {
		n, err = b.namespace(q.Namespace)
	}
	if err == nil {
		r, err = steps[step](n, q)
	}
	if err != nil {
		r.Code, r.Text = message.CodeOf(err), err.Error()
	}
	return &r
}

// parseRequest decodes a request, and validates the number and the names of its documents.
func parseRequest(step uint64, data []byte) (*paging.Request, error) {
	q := new(paging.Request)
	if err := paging.Decode(data, q); err != nil {
		return nil, err
	}
	if q.IDs() > paging.MaxIDs {
		return nil, message.Errorf(message.InvalidArgument,
			"the request lists %d documents, but the limit is %d; send the others in the next request", q.IDs(), paging.MaxIDs)
	}

	ids := slices.Clip(q.Add) // the documents that the request adds to those being watched; Clip makes append copy them
	if step == message.PagerRead || step == message.PagerWrite {
		ids = append(ids, q.Document)
	}
	for _, id := range ids {
		if _, _, err := document.SplitName(q.Namespace + "/" + id); err != nil {
			return nil, err
		}
	}
	return q, nil
}

// namespace returns the state of a namespace with a custom pager, and creates it if necessary.
func (b *broker) namespace(name string) (*namespace, error) {
	if t := b.cluster.Table(name); t == nil || !t.Pager.IsCustom() { // the caller may have a newer directory
		ctx, cancel := wait.Within(b.ctx, clusterTimeout)
		defer cancel()
		if err := b.cluster.RefreshTables(ctx); err != nil {
			return nil, err
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.cluster.Table(name)
	// follow updates n from the table's definition. It returns false if n has ended, because it was idle or the definition no
	// longer fits. used marks n as in use.
	const used = true
	if n := b.namespaces[name]; n != nil && n.follow(t, used) {
		return n, nil
	}
	if t == nil || !t.Pager.IsCustom() {
		return nil, paging.NotCustom(name)
	}

	n := newNamespace(b.ctx, b.cluster, &b.graph, t)
	b.namespaces[name] = n
	b.cluster.Go(func() { b.monitor(n) })
	return n, nil
}

// monitor runs the timers of a namespace until it is idle or has another pager.
func (b *broker) monitor(n *namespace) {
	for wait.Sleep(n.ctx, tickInterval) {
		b.mu.Lock()
		const used = false // the monitor itself must not keep the namespace from becoming idle
		alive := n.follow(b.cluster.Table(n.name), used)
		b.mu.Unlock()
		if alive {
			n.tick()
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if b.namespaces[n.name] == n { // a request may already have replaced n with a new state
		delete(b.namespaces, n.name)
	}
}
