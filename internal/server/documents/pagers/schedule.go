package pagers

import (
	"container/list"
	"time"

	"dmalloc/internal/core/documents/paging"
)

// reserved is the number of tasks that notifications cannot take from jobs, and that they get ahead of jobs. A client that
// starts to watch thousands of documents therefore does not delay writers, nor the other way round.
const reserved = paging.MaxCalls / 4

// docState is a document that is watched or has work to do.
type docState struct {
	ns     *namespace
	id     string
	jobs   []*job
	pushes uint64

	watchers map[*session]bool
	state    freshness
	loaded   uint64 // the presence.generation in which a Watch call succeeded, or 0
	notified bool   // the pager may consider it watched
	failures int    // of consecutive Watch or Unwatch calls
	retryAt  time.Time

	running bool
	call    *call      // of the running task, or nil
	lender  *call      // whose place the task has borrowed, or nil
	depth   int        // the length of the chain of lenders
	queue   *list.List // that it waits in, or nil
	place   *list.Element
}

// scheduler runs one task at a time for each document (PAGERS1), and paging.MaxCalls in all. Tasks on a borrowed place count toward
// that limit, but do not wait for it (nesting.go).
type scheduler struct {
	documents          map[string]*docState
	retries            map[*docState]bool // those that wait for their retryAt
	withJobs, others   list.List          // of documents that wait for a task
	running, notifying int                // tasks, and those of them that came from others
}

func (n *namespace) document(id string) *docState {
	d := n.documents[id]
	if d == nil {
		d = &docState{ns: n, id: id, watchers: map[*session]bool{}}
		n.documents[id] = d
	}
	return d
}

// notification returns the Watch or Unwatch call that a document needs now, or "".
func (n *namespace) notification(d *docState) paging.Kind {
	switch {
	case !n.pager.serving() || n.retries[d]:
	case len(d.watchers) > 0 && d.loaded != n.pager.generation:
		return paging.Watch
	case len(d.watchers) == 0 && d.notified:
		return paging.Unwatch
	}
	return ""
}

// schedule must follow every change of a document. It queues or forgets the document, and starts the tasks that may run.
func (n *namespace) schedule(d *docState) {
	if d.running {
		return
	}
	var queue *list.List
	switch {
	case len(d.jobs) > 0:
		queue = &n.withJobs
	case n.notification(d) != "":
		queue = &n.others
	case len(d.watchers) == 0 && !(d.notified && n.pager.serving()):
		delete(n.documents, d.id)
		delete(n.retries, d)
	}
	d.moveTo(queue)
	n.dispatch()
}

func (n *namespace) dispatch() {
	for n.running < paging.MaxCalls && n.ctx.Err() == nil {
		queue := &n.withJobs
		if n.others.Len() > 0 && (n.notifying < reserved || queue.Len() == 0 && n.notifying < paging.MaxCalls-reserved) {
			queue = &n.others
		}
		if queue.Len() == 0 {
			return
		}
		n.start(queue.Front().Value.(*docState))
	}
}

func (d *docState) moveTo(queue *list.List) {
	if d.queue == queue {
		return
	}
	if d.queue != nil {
		d.queue.Remove(d.place)
	}
	if d.queue = queue; queue != nil {
		d.place = queue.PushBack(d)
	}
}

func (n *namespace) start(d *docState) {
	notifying := 0
	if d.queue == &n.others {
		notifying = 1
	}
	d.moveTo(nil)
	d.running, n.running, n.notifying = true, n.running+1, n.notifying+notifying
	n.cluster.Go(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if kind := n.notification(d); kind != "" {
			n.notify(d, kind)
		} else if len(d.jobs) > 0 {
			n.runJob(d)
		}
		d.running, n.running, n.notifying = false, n.running-1, n.notifying-notifying
		n.graph.taskEnded(d)
		n.schedule(d)
		n.dispatch() // schedule does not if d is running again
	})
}

// unlocked releases n.mu while f runs.
func (n *namespace) unlocked(f func()) {
	n.mu.Unlock()
	defer n.mu.Lock()
	f()
}
