package naming

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file runs the steps of naming.go around the requests that create or end names. A stage is a wrapper around a handler: it
// passes the request to next, which submits it to the company, and may do work before that or before the reply.
//
//	creating  next issues a pending tag; complete asks the directory; next is called again, and finds the stored final reply
//	freeing   next frees the allocation, which ends its tag; purgeFreed removes the directory's entry; the reply follows
//
// Handlers must not block, so steps that wait for the directory run in the background (spawn).
//
// Freeing is concerned only with the listed names, which are those in Directory.Names, the part of the index that every node and
// client caches. An entry from data format 5 has no tag until it is adopted, and so would not end with its allocation.
// The service must know of such an entry before it passes a free on, and so may first have to fetch a newer directory.

const (
	stepTimeout = 2 * time.Second  // for one step; the client's next attempt or the next sweep continues after a timeout
	loadTimeout = 10 * time.Second // for one batch of names after a restore
	maxTasks    = 1024             // of each kind on a node; further requests are refused with Busy
)

// Server is the names service of one node. It acts for the companies that the node leads, and for the directory.
type Server struct {
	host           service.Host
	submit         service.Handler // host.Submit, bound once
	freshDirectory func(context.Context) (*message.Directory, error)

	tasks    [2]atomic.Int32 // running tasks: for the directory, and for all other companies
	sweeping sync.Map        // the set of companies that are being swept
	// listedAt is the newest epoch at which the directory has added a name at this node's request. An older cached directory
	// lacks that name.
	listedAt atomic.Uint64
}

// New returns a node's names service. freshDirectory must read the directory linearizably and update the node's copy. If it
// fails, it must return the cached directory with the error.
func New(host service.Host, freshDirectory func(context.Context) (*message.Directory, error)) *Server {
	return &Server{host: host, submit: host.Submit, freshDirectory: freshDirectory}
}

// Service returns the handlers of the operations on names. The operations that allocate and free are not among them. The node
// passes those through the stages CompleteName, ReleaseNames and AwaitAdoption.
func (s *Server) Service() service.Service {
	return service.Service{Name: "names", Handlers: map[message.Op]service.Handler{
		message.TAG:   s.handleTag,
		message.NAME:  s.handleName,
		message.NAMES: s.readNames,
	}}
}

// spawn runs f in the background. It returns false if the node is stopping or already runs too many such tasks.
func (s *Server) spawn(company message.CompanyID, f func(ctx context.Context)) bool {
	// Tasks of companies wait for tasks of the directory, so the two kinds must not compete for slots.
	running := &s.tasks[min(company, 1)] // 0 for the directory, 1 for any other company
	if running.Add(1) > maxTasks {
		running.Add(-1)
		return false
	}

	started := s.host.Go(func() {
		defer running.Add(-1)
		ctx, cancel := wait.Within(s.host.Context(), stepTimeout)
		defer cancel()
		f(ctx)
	})
	if !started {
		running.Add(-1)
	}
	return started
}

// beforeLogging runs f in the background, for work that must precede a request's log entry. f must see to the reply. If it cannot
// be started, beforeLogging replies Busy.
func (s *Server) beforeLogging(m *message.Message, reply service.Reply, f func(ctx context.Context)) {
	if !s.spawn(m.Company, f) {
		reply(m.Answer(message.Busy, fmt.Sprintf("node %s is stopping or has too many pending name requests; nothing was changed; try again", s.host.ID())))
	}
}

// leading returns the replica of a company if this node leads it, and nil otherwise.
func (s *Server) leading(id message.CompanyID) *owner.Replica {
	if r := s.host.Replica(id); r != nil && r.Leads() {
		return r
	}
	return nil
}

// complete completes a pending tag of a company that this node leads.
func (s *Server) complete(ctx context.Context, r *owner.Replica, n message.Name, adopting bool) error {
	epoch, err := Complete(ctx, s.host.Heap(), s.host.Directory(), n, adopting, r.Generation)
	s.raiseListedAt(epoch)
	if message.CodeOf(err) == message.Stale {
		_, _ = s.freshDirectory(ctx) // for the next attempt
	}
	return err
}

// raiseListedAt sets listedAt to epoch, unless it is already higher.
func (s *Server) raiseListedAt(epoch uint64) {
	for {
		old := s.listedAt.Load()
		if old >= epoch || s.listedAt.CompareAndSwap(old, epoch) {
			return
		}
	}
}

// handleTag handles TAG, whose Value is the step. The steps that issue a pending tag must also complete it.
func (s *Server) handleTag(m *message.Message, reply service.Reply) {
	if m.Value == message.TagIssue || m.Value == message.TagAdopt {
		s.submitWithName(m, reply, s.submit)
		return
	}
	s.host.Submit(m, reply)
}

// CompleteName is the stage of MALLOC and COMMIT. It only passes on a request without a name. For one with a name, the company
// issues a pending tag, which this stage completes before it replies.
func (s *Server) CompleteName(next service.Handler) service.Handler {
	return func(m *message.Message, reply service.Reply) { s.submitWithName(m, reply, next) }
}

// submitWithName passes a request that may ask for a name to next, and completes the pending tag in its reply.
func (s *Server) submitWithName(m *message.Message, reply service.Reply, next service.Handler) {
	var r *owner.Replica
	if len(m.Data) > 0 { // Data is the name
		r = s.leading(m.Company)
	}
	if r == nil { // there is no name, or this node does not lead the company, so no tag is issued here
		next(m, reply)
		return
	}

	complete := func(a *message.Message) {
		// Retry with a tag means that the tag is pending. A Retry that also has data has another cause: the log entry is only waiting
		// for more owners to acknowledge it.
		pending := a.Status == message.Retry && a.AllocReply().Tag != 0 && len(a.Data) == 0
		if !pending {
			reply(a)
			return
		}
		started := s.spawn(m.Company, func(ctx context.Context) {
			n := message.Name{Name: string(m.Data), Address: a.Address, Tag: a.AllocReply().Tag}
			adopting := m.Op == message.TAG && m.Value == message.TagAdopt
			if err := s.complete(ctx, r, n, adopting); err != nil {
				reply(a) // the client retries
				return
			}
			next(m, reply) // fetches the stored answer, and waits for all owners if the request asks for that
		})
		if !started {
			reply(a)
		}
	}
	next(m, complete)
}

// handleName handles NAME. The directory's leader passes a client's request on to the allocation's company.
func (s *Server) handleName(m *message.Message, reply service.Reply) {
	m.Company = 0
	fromClient := m.Value <= message.NameRemove // Value is the step, and the later steps are those that nodes send
	if !fromClient || s.leading(0) == nil {
		s.host.Submit(m, reply)
		return
	}
	var n message.Name
	if json.Unmarshal(m.Data, &n) != nil || message.CheckName(n.Name) != nil {
		s.host.Submit(m, reply) // the directory refuses an invalid name
		return
	}

	s.beforeLogging(m, reply, func(ctx context.Context) {
		a, err := s.setOrRemove(ctx, m, n)
		if err != nil {
			reply(m.Answer(message.Retry, fmt.Sprintf("the request to create or remove the name %s has not been confirmed yet (%.200v)", n.Name, err)))
			return
		}
		final := m.Answer(a.Status, a.Text)
		final.Index = a.Index // tells the client that a refusal is final
		reply(final)
	})
}

// setOrRemove runs the steps of a client's request to create or remove the name n.
func (s *Server) setOrRemove(ctx context.Context, m *message.Message, n message.Name) (*message.Message, error) {
	d := s.host.Directory()
	if m.Value == message.NameRemove {
		return Remove(ctx, s.host.Heap(), m)
	}
	if d.Company(homeOf(n)) == nil { // the company may be new
		var err error
		d, err = s.freshDirectory(ctx)
		if err != nil {
			return nil, err
		}
	}
	return Set(ctx, s.host.Heap(), d, m, n)
}

// readNames handles NAMES.
func (s *Server) readNames(m *message.Message, reply service.Reply) {
	m.Company = 0
	if r := s.host.Replica(0); r != nil {
		r.Read(m, reply)
		return
	}
	s.host.Redirect(m, reply)
}

// ReleaseNames is a stage of FREE and of the steps of transactions, which can free allocations too. It removes the names of the freed
// allocations from the directory. It only passes on a request that frees no named allocation.
func (s *Server) ReleaseNames(next service.Handler) service.Handler {
	return func(m *message.Message, reply service.Reply) {
		d := s.host.Directory()
		if !s.mayLackNames(d, m) || s.leading(m.Company) == nil {
			s.freeWithNames(d, m, reply, next)
			return
		}
		s.beforeLogging(m, reply, func(ctx context.Context) {
			d, _ := s.freshDirectory(ctx) // unnamed allocations must remain freeable while the directory is down
			s.freeWithNames(d, m, reply, next)
		})
	}
}

// mayLackNames reports whether the cached directory d may lack the name of an allocation that m frees. That is so if this node or
// the client knows of a newer epoch.
func (s *Server) mayLackNames(d *message.Directory, m *message.Message) bool {
	behind := s.listedAt.Load() > d.Epoch
	if m.Op == message.FREE { // it carries the epoch that its client knows, but a transaction does not
		return behind || m.Epoch > d.Epoch
	}
	return behind && len(message.FreedBy(m.Data)) > 0
}

// AwaitAdoption is a stage of BATCH. A company skips the frees of named allocations in a batch, and the client then sends them as
// single requests, which pass through ReleaseNames. But the company cannot recognize a name from format 5 until Sweep has adopted
// it. Until then, this stage refuses a batch of frees with Busy.
func (s *Server) AwaitAdoption(next service.Handler) service.Handler {
	return func(m *message.Message, reply service.Reply) {
		if m.Value != uint64(message.FREE) || s.leading(m.Company) == nil { // the Value of a BATCH is the kind of its elements
			next(m, reply)
			return
		}

		untagged := func(e message.Name) bool { return e.Tag == 0 && homeOf(e) == m.Company }
		if slices.ContainsFunc(s.host.Directory().Names, untagged) {
			reply(m.Answer(message.Busy, fmt.Sprintf("cannot free a batch of allocations while company %s is converting its names from data format 5; nothing was changed; try again", m.Company)))
			return
		}
		next(m, reply)
	}
}

// freedNames lists the entries of d for the allocations that m frees.
func (s *Server) freedNames(d *message.Directory, m *message.Message) (names []message.Name) {
	if len(d.Names) == 0 {
		return nil
	}
	r := s.leading(m.Company)
	if r == nil {
		return nil
	}

	for _, a := range freedAddresses(r, m) {
		if i := slices.IndexFunc(d.Names, func(e message.Name) bool { return e.Address == a }); i >= 0 {
			names = append(names, d.Names[i])
		}
	}
	return names
}

// freedAddresses lists the allocations that m asks to free in the company of r.
func freedAddresses(r *owner.Replica, m *message.Message) []message.Addr {
	switch m.Op {
	case message.FREE:
		return []message.Addr{m.Address}
	case message.COMMITPREPARED: // only its PREPARE had the items
		var freed []message.Addr
		_ = service.View(r, func(c *company.Company) { // a withdrawn replica refuses m, which then frees nothing
			items, _ := c.PreparedItems(m.Txn) // none if the transaction has ended
			freed = message.FreedBy(items)
		})
		return freed
	}
	return message.FreedBy(m.Data)
}

// freeWithNames passes a request that may free named allocations to next. The log entry that frees an allocation also ends the tags
// of its names, so the directory's entries only need to be purged afterwards. Entries from format 5 have no tags, and are adopted first.
func (s *Server) freeWithNames(d *message.Directory, m *message.Message, reply service.Reply, next service.Handler) {
	names := s.freedNames(d, m)
	if len(names) == 0 {
		next(m, reply)
		return
	}

	// The free does not depend on the purge, but purging the listed entries before the reply keeps cached directories up to date.
	// Sweep purges the entries that are not listed, and those for which this fails.
	purge := func(a *message.Message) {
		if a.Status != message.Done || m.Op == message.PREPARE { // a PREPARE frees nothing yet
			reply(a)
			return
		}
		started := s.spawn(m.Company, func(ctx context.Context) {
			s.purgeFreed(ctx, names)
			reply(a)
		})
		if !started {
			reply(a)
		}
	}

	if !slices.ContainsFunc(names, func(e message.Name) bool { return e.Tag == 0 }) {
		next(m, purge)
		return
	}

	// Some entries are from format 5, so adopt them first.
	s.beforeLogging(m, reply, func(ctx context.Context) {
		for _, e := range names {
			if e.Tag != 0 {
				continue
			}
			if err := Adopt(ctx, s.host.Heap(), d, e); err != nil {
				reply(cannotEndName(m, e, err))
				return
			}
		}
		_, _ = s.freshDirectory(ctx) // spares the next attempt the adoption
		next(m, purge)
	})
}

// purgeFreed removes the directory's entries for the addresses of the freed names, if their tags have ended. It looks the entries
// up again, because those from format 5 have been given tags since freed was listed.
func (s *Server) purgeFreed(ctx context.Context, freed []message.Name) {
	d, err := s.freshDirectory(ctx)
	if err != nil {
		return
	}
	var entries []message.Name
	for _, e := range d.Names {
		if slices.ContainsFunc(freed, func(f message.Name) bool { return f.Address == e.Address }) {
			entries = append(entries, e)
		}
	}
	_, _ = Purge(ctx, s.host.Heap(), d, entries)
}

func cannotEndName(m *message.Message, e message.Name, err error) *message.Message {
	return m.Answer(message.Unavailable, fmt.Sprintf("%s was not freed, because the directory cannot remove its name %s right now (%.200v); try again", e.Address, e.Name, err))
}
