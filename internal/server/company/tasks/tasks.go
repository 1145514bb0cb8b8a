package tasks

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

const (
	pollWait     = 250 * time.Millisecond // how long a poll waits for the result
	abandonAfter = 10 * time.Second       // without a poll, a task is canceled
	maxTasks     = 32                     // running, or finished and not yet polled; further ones get Busy
	// MaxRunning is the number of query slots that tasks may hold. Tasks have no time limit, so the node must keep some slots for
	// other queries.
	MaxRunning = 8
)

// Progress is the state of unfinished work.
type Progress struct {
	Count uint64 // changes while the work advances
	Index uint64 // of the log entry whose state is being read; 0 if unknown
	Text  string // for people
}

// Work is one query.
type Work struct {
	Run      func(context.Context) (any, error) // the result is encoded as JSON
	Progress func() Progress                    // called concurrently with Run
	Timeout  time.Duration                      // applies only to a client that does not poll
}

// Set holds the tasks of one node. Its zero value is empty, and it is safe for concurrent use.
type Set struct {
	mu      sync.Mutex
	tasks   map[taskID]*task
	running atomic.Int32 // tasks whose work has not returned, which may include canceled ones
}

// taskID identifies a task by its operation and by the token that its client chose.
type taskID struct {
	op    message.Op
	token uint64
}

type task struct {
	progress  func() Progress
	result    chan *message.Message // capacity 1
	polling   chan struct{}         // semaphore of the one poll that may wait
	cancel    context.CancelFunc
	abandoned *time.Timer // ends the task if its client stops polling
}

// Serve handles a request that starts, polls or cancels a task. It uses w only to start one.
//
// m.Token is a number that the client has chosen for the task. The first request with that token starts the task, and later ones
// poll it. A request whose Length is not 0 cancels it. A request without a token runs as an ordinary query, with a timeout.
//
// A reply with the progress has the status Done too. The client tells it from the result because it has no Data.
func (s *Set) Serve(h service.Host, m *message.Message, reply service.Reply, w Work) {
	id := taskID{m.Op, m.Token}
	a := m.Answer(message.Done, "")
	switch {
	case m.Token == 0: // the client does not poll
		service.Query(h, m, reply, w.Timeout, w.Run)
		return
	case m.Length != 0: // the client cancels the task
		s.end(id, nil)
		reply(a)
		return
	}

	t := s.findOrStart(h, id, w)
	if t == nil {
		reply(m.Answer(message.Busy, fmt.Sprintf("node %s has too many unfinished queries; try again", h.ID())))
		return
	}
	// Only one poll may wait for the result. It does so in a goroutine, for at most pollWait.
	select {
	case t.polling <- struct{}{}:
	default: // another poll is already waiting
		reply(t.report(a))
		return
	}

	started := h.Go(func() {
		timer := time.NewTimer(pollWait)
		defer timer.Stop()
		select {
		case r := <-t.result:
			s.end(id, t)
			a.Status = r.Status
			a.Text = r.Text
			a.Data = r.Data
		case <-timer.C:
			t.report(a)
		}
		<-t.polling
		reply(a)
	})
	if !started {
		s.end(id, t)
		reply(m.Answer(message.Unavailable, "the node is shutting down; nothing was changed"))
	}
}

// report adds the task's progress to a reply.
func (t *task) report(a *message.Message) *message.Message {
	p := t.progress()
	a.Value = p.Count
	a.Index = p.Index
	a.Text = p.Text
	return a
}

// findOrStart returns the task, and postpones its abandonment. It returns nil if the Set is full.
func (s *Set) findOrStart(h service.Host, id taskID, w Work) *task {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.tasks[id]; t != nil {
		t.abandoned.Reset(abandonAfter)
		return t
	}
	if len(s.tasks) >= maxTasks || s.running.Load() >= MaxRunning {
		return nil
	}

	ctx, cancel := context.WithCancel(h.Context())
	t := &task{
		progress: w.Progress,
		result:   make(chan *message.Message, 1),
		polling:  make(chan struct{}, 1),
		cancel:   cancel,
	}
	t.abandoned = time.AfterFunc(abandonAfter, func() { s.end(id, t) })
	if s.tasks == nil {
		s.tasks = map[taskID]*task{}
	}
	s.tasks[id] = t
	s.running.Add(1)

	finish := func(a *message.Message) {
		s.running.Add(-1)
		t.result <- a
	}
	// Query runs the work in one of the node's query slots, and passes the reply to finish. The work uses the task's context
	// instead of the one that Query supplies, so w.Timeout does not apply.
	service.Query(h, message.New(id.op), finish, w.Timeout, func(context.Context) (any, error) {
		v, err := w.Run(ctx)
		if err != nil && h.Context().Err() != nil {
			err = message.Errorf(message.Unavailable, "the node is shutting down; nothing was changed")
		}
		return v, err
	})
	return t
}

// end cancels and forgets the task with the given ID. If only is not nil, end does nothing unless the ID still refers to that
// task: a resent poll may have started a new one (TASKS3).
func (s *Set) end(id taskID, only *task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.tasks[id]; t != nil && (only == nil || t == only) {
		t.cancel()
		t.abandoned.Stop()
		delete(s.tasks, id)
	}
}
