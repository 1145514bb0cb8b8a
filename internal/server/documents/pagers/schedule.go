package pagers

import (
	"container/list"
	"time"

	"dmalloc/internal/core/documents/paging"
)

// This file decides which document's work runs next. A document has two kinds of work: jobs, which are clients' reads and
// writes, and notifications, which tell the pager that the document is now watched or no longer watched. A task is a goroutine
// that does one piece of work, and it occupies one of paging.MaxCalls slots.
//
// A document with work waits in one of two queues, withJobs or others, until a slot is free:
//
//	schedule ──▶ queue ──▶ dispatch ──▶ start ──▶ task (notify or runJob) ──▶ schedule again
//
// A task can also start without a free slot. If a handler's call waits for a job, it may lend its own slot to that job's document
// (nesting.go). A namespace embeds its scheduler, and n.mu guards everything in this file.

// reserved is the number of slots that jobs and notifications are each guaranteed. A client that starts to watch thousands of
// documents therefore does not delay writers, nor the other way round.
const reserved = paging.MaxCalls / 4

// docState is a document that is watched or has work to do.
type docState struct {
	ns     *namespace
	id     string
	jobs   []*job // waiting, oldest first
	pushes uint64 // counts the pager's pushes, so that load notices one that raced with it

	// The document's watchers, and what the pager knows of them (sessions.go).
	watchers map[*session]bool
	state    freshness // the outcome of its Watch call, which watchers are told
	loaded   uint64    // the pager's generation (n.pager.generation) in which a Watch call succeeded, or 0
	notified bool      // the pager may consider it watched
	failures int       // of consecutive Watch or Unwatch calls
	retryAt  time.Time // when to repeat a failed Watch or Unwatch call

	// The document's task. A document that has one is in no queue.
	running bool          // it has a task
	call    *call         // of the running task, or nil
	lender  *call         // whose slot the task has borrowed, or nil
	depth   int           // the length of the chain of lenders
	queue   *list.List    // the scheduler's queue that it waits in, or nil
	place   *list.Element // its position in queue
}

// scheduler runs one task at a time for each document (PAGERS1), and paging.MaxCalls in all. Tasks on a borrowed slot count toward
// that limit, but do not wait for it (nesting.go).
type scheduler struct {
	documents map[string]*docState
	retries   map[*docState]bool // those that wait for their retryAt
	withJobs  list.List          // documents that wait for a task to run a job
	others    list.List          // documents that wait for a task only to notify the pager
	running   int                // the number of tasks
	notifying int                // the number of tasks that came from others
}

// document returns the state of a document, and creates it if necessary.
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
	case !n.pager.serving() || n.retries[d]: // there is no pager to call, or the call must wait for retryAt
	case len(d.watchers) > 0 && d.loaded != n.pager.generation: // it is watched, and the present pager has not supplied it
		return paging.Watch
	case len(d.watchers) == 0 && d.notified:
		return paging.Unwatch
	}
	return ""
}

// schedule must follow every change of a document. It queues or forgets the document, and starts the tasks that may run.
func (n *namespace) schedule(d *docState) {
	if d.running { // its task calls schedule when it ends
		return
	}
	var queue *list.List
	switch {
	case len(d.jobs) > 0:
		queue = &n.withJobs
	case n.notification(d) != "":
		queue = &n.others
	// Forget a document that nobody watches, unless an Unwatch call is still owed. None is owed to a pager that has gone.
	case len(d.watchers) == 0 && !(d.notified && n.pager.serving()):
		delete(n.documents, d.id)
		delete(n.retries, d)
	}
	d.moveTo(queue)
	n.dispatch()
}

// dispatch starts tasks for queued documents while there are free slots.
func (n *namespace) dispatch() {
	for n.running < paging.MaxCalls && n.ctx.Err() == nil {
		// Jobs come first. Notifications get their reserved slots, and if no job waits, all but the slots reserved for jobs.
		queue := &n.withJobs
		belowShare := n.notifying < reserved
		hasSpareSlot := queue.Len() == 0 && n.notifying < paging.MaxCalls-reserved
		if n.others.Len() > 0 && (belowShare || hasSpareSlot) {
			queue = &n.others
		}
		if queue.Len() == 0 {
			return
		}
		n.start(queue.Front().Value.(*docState))
	}
}

// moveTo puts d at the end of queue, unless it is already in it. A nil queue only dequeues d.
func (d *docState) moveTo(queue *list.List) {
	if d.queue == queue {
		return
	}
	if d.queue != nil {
		d.queue.Remove(d.place)
	}
	d.queue = queue
	if queue != nil {
		d.place = queue.PushBack(d)
	}
}

// start runs a task for d, which makes one notification or runs one job.
func (n *namespace) start(d *docState) {
	notifying := 0 // what the task adds to n.notifying
	if d.queue == &n.others {
		notifying = 1
	}
	d.moveTo(nil)
	d.running = true
	n.running++
	n.notifying += notifying

	n.cluster.Go(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		// A notification that is due comes before the jobs, whichever queue d was in. There may be neither, if its watchers
		// have changed since it was queued.
		if kind := n.notification(d); kind != "" {
			n.notify(d, kind)
		} else if len(d.jobs) > 0 {
			n.runJob(d)
		}

		d.running = false
		n.running--
		n.notifying -= notifying
		n.graph.taskEnded(d) // returns a borrowed slot
		n.schedule(d)
		n.dispatch() // schedule skips this if taskEnded has started another task for d
	})
}

// unlocked releases n.mu while f runs.
func (n *namespace) unlocked(f func()) {
	n.mu.Unlock()
	defer n.mu.Lock()
	f()
}
