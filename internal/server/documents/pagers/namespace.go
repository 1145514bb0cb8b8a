package pagers

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"dmalloc/client/locks"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	tickInterval = 250 * time.Millisecond
	// takeoverGrace is how long after the pager's lock was last found held a standby pager may take over, before the open calls
	// fail. Each poll of the pager checks the lock. When the polls stop, the ticks continue the checks.
	takeoverGrace = paging.MaxWait + time.Second
	// idleTimeout is how long a namespace's state outlasts its last request, unless a pager still holds the lock.
	idleTimeout = time.Minute
)

// namespace is the broker's state for one namespace.
type namespace struct {
	cluster     cluster
	name, table string          // the namespace's name, and the ID of its table
	epoch       string          // distinguishes its cursors and handles from those of other brokers
	ctx         context.Context // canceled when the namespace ends: see follow
	cancel      context.CancelFunc
	graph       *waitGraph // the open calls of all namespaces, and the jobs for which their handlers wait

	// mu is graph.mu, which all namespaces share. It guards the fields below, and all documents, sessions, jobs and calls.
	mu           *sync.Mutex
	used         time.Time // of the last request
	options      string    // the pager's options, from the namespace's definition
	pager        presence
	scheduler    // the state of each document (documents), and the queues of those that wait for a task
	jobTable     // the clients' reads and writes
	sessionTable // the clients' watches
	callTable    // the open calls to the pager (calls.go)
}

// presence is what the broker knows about the lock that a namespace's pager holds while it is running. readLock updates it.
// When the lock becomes free, the pager still counts as serving for takeoverGrace, so that a standby can take over the open
// calls. After that it is away, and calls fail at once, until a higher token shows that a new pager has the lock.
type presence struct {
	token  uint64    // the highest fencing token that the broker has seen
	holder string    // the pager's name, as the lock records it
	seen   time.Time // when the lock was last found held
	away   bool      // it has been free for takeoverGrace, or was never found held
	// generation grows when the watched documents must be loaded again, because the pager or its options have changed.
	generation uint64
}

// serving reports whether a pager is believed to be running.
func (p *presence) serving() bool { return p.token != 0 && !p.away }

func newNamespace(ctx context.Context, c cluster, g *waitGraph, t *message.Table) *namespace {
	n := &namespace{
		cluster: c,
		graph:   g,
		mu:      &g.mu,
		name:    t.Name,
		table:   t.ID,
		epoch:   fmt.Sprintf("%012x", rand.Uint64()>>16), // 48 random bits
		used:    time.Now(),
		options: string(t.Pager.Options),
	}
	n.ctx, n.cancel = context.WithCancel(ctx)
	n.documents = map[string]*docState{}
	n.retries = map[*docState]bool{}
	n.byAccount = map[string]usage{}
	n.jobs = map[jobKey]*job{}
	n.sessions = map[uint64]*session{}
	n.posted = make(chan struct{})
	return n
}

// follow updates n from the namespace's current definition t, which may be nil. used says that a request is about to use n.
// If n is obsolete or idle, follow ends it and returns false.
func (n *namespace) follow(t *message.Table, used bool) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if used {
		n.used = time.Now()
	}

	obsolete := t == nil || t.ID != n.table || !t.Pager.IsCustom()
	switch {
	case obsolete:
		n.cancel()
	case time.Since(n.used) > idleTimeout && !n.pager.serving():
		n.cancel()
	case string(t.Pager.Options) != n.options:
		n.options = string(t.Pager.Options)
		n.reloadAll()
	}
	return n.ctx.Err() == nil
}

// tick expires sessions, retries failed notifications, and checks that the pager still holds its lock.
func (n *namespace) tick() {
	n.mu.Lock()
	n.expireSessions()
	for d := range n.retries { // the documents whose Watch or Unwatch call has failed
		if time.Now().After(d.retryAt) {
			delete(n.retries, d)
			n.schedule(d)
		}
	}
	busy := len(n.documents) > 0                                             // some document is watched or has work to do
	silent := n.pager.serving() && time.Since(n.pager.seen) > paging.MaxWait // it may have crashed
	n.mu.Unlock()

	if busy || silent {
		_, _ = n.readLock() // the next tick tries again
	}
}

// readLock asks the cluster who holds the pager's lock, which has nothing to do with n.mu. It returns the holder's token, or 0,
// and reacts to a pager that has come or gone.
func (n *namespace) readLock() (uint64, error) {
	ctx, cancel := wait.Within(n.ctx, clusterTimeout)
	defer cancel()
	asked := time.Now() // the lock may have been read this early, so a slow reply must not count toward takeoverGrace
	token, holder, err := n.cluster.Holder(ctx, n.name)
	if err != nil {
		return 0, n.interrupted(err)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	switch p := &n.pager; {
	case token > p.token: // a new pager has the lock
		p.token = token
		p.holder = holder
		p.seen = time.Now()
		p.away = false
		n.reloadAll()
	case token != 0: // the same pager still has it, or this reply is older than one that showed its successor
		p.seen = time.Now()
	case !p.away && asked.Sub(p.seen) > takeoverGrace: // the lock is free, and no standby has taken over in time
		p.away = true
		n.failCalls()
		for _, d := range n.documents { // tell the watchers that the pager cannot supply their documents
			d.setState(unavailable)
			n.schedule(d)
		}
	}
	return token, nil
}

// interrupted returns the error to report for a step that has failed without changing anything. If the namespace has ended, err
// is only a consequence of that, so it reports that the namespace no longer has a custom pager.
func (n *namespace) interrupted(err error) error {
	if n.ctx.Err() != nil {
		return paging.NotCustom(n.name)
	}
	return err
}

// verify fails with Fenced unless a token holds the pager's lock.
func (n *namespace) verify(token uint64) error {
	holds, err := n.readLock()
	if err == nil && (holds != token || token == 0) {
		return locks.Lost(message.PagerLock(n.name), token)
	}
	return err
}

// findPager reads the lock, because a pager may just have started or stopped. It skips that if the lock was recently found held.
func (n *namespace) findPager() (err error) {
	n.mu.Lock()
	known := n.pager.serving() && time.Since(n.pager.seen) < paging.MaxWait
	n.mu.Unlock()
	if !known {
		_, err = n.readLock()
	}
	return err
}

// reloadAll schedules a new Watch call for every watched document. The scheduler makes that call for each document that was
// loaded in an earlier generation.
func (n *namespace) reloadAll() {
	n.pager.generation++
	clear(n.retries)
	for _, d := range n.documents {
		d.failures = 0
		d.setState(pending) // the pager has yet to supply the document
		n.schedule(d)
	}
}

// await releases n.mu until c is ready, the timeout is over or the namespace ends.
func (n *namespace) await(c <-chan struct{}, timeout time.Duration) {
	n.mu.Unlock()
	defer n.mu.Lock()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-c:
	case <-timer.C:
	case <-n.ctx.Done():
	}
}
