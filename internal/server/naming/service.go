package naming

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// The handlers in this file run the steps around the requests that create or end names.

const (
	stepTimeout = 2 * time.Second // for one step; the client's next attempt or the next sweep continues after a timeout
	maxTasks    = 1024            // of each kind on a node; further requests are refused with Busy
)

// Server is the names service of one node. It acts for the companies that the node leads, and for the directory.
type Server struct {
	host           service.Host
	freshDirectory func(context.Context) (*message.Directory, error)

	tasks    [2]atomic.Int32 // running tasks: for the directory, and for all other companies
	sweeping sync.Map        // the set of companies that are being swept
}

// New returns a node's names service. freshDirectory must read the directory linearizably and update the node's copy. If it
// fails, it must return the cached directory with the error.
func New(host service.Host, freshDirectory func(context.Context) (*message.Directory, error)) *Server {
	return &Server{host: host, freshDirectory: freshDirectory}
}

// Service returns the handlers of all operations that create or end names. A transaction can free allocations too, so the
// service takes CHANGE, PLEDGE and FULFIL, and passes them on to change.
func (s *Server) Service(change service.Handler) service.Service {
	change = s.releasingNames(change)
	return service.Service{Name: "names", Handlers: map[message.Op]service.Handler{
		message.MALLOC: s.handleAllocate,
		message.COMMIT: s.handleAllocate,
		message.NAME:   s.handleName,
		message.FREE:   s.releasingNames(s.host.Submit),
		message.CHANGE: change,
		message.PLEDGE: change,
		message.FULFIL: change,
	}}
}

// spawn runs f in the background. It returns false if the node is stopping or already runs too many such tasks.
func (s *Server) spawn(company message.CompanyID, f func(ctx context.Context)) bool {
	// Tasks of companies wait for tasks of the directory, so the two kinds must not compete for slots.
	running := &s.tasks[min(company, 1)]
	started := running.Add(1) <= maxTasks && s.host.Go(func() {
		defer running.Add(-1)
		ctx, cancel := context.WithTimeout(s.host.Context(), stepTimeout)
		defer cancel()
		f(ctx)
	})
	if !started {
		running.Add(-1)
	}
	return started
}

// beforeLogging is spawn for work that precedes a request's log entry.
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

// handleAllocate handles MALLOC and COMMIT. For a request with a name, it completes the pending allocation before it replies.
func (s *Server) handleAllocate(m *message.Message, reply service.Reply) {
	var r *owner.Replica
	if len(m.Data) > 0 {
		r = s.leading(m.Company)
	}
	if r == nil {
		s.host.Submit(m, reply)
		return
	}
	complete := func(a *message.Message) {
		pending := a.Status == message.Retry && a.Token != 0 && len(a.Data) == 0 // with data, it waits for acknowledgements
		if !pending || !s.spawn(m.Company, func(ctx context.Context) {
			if Complete(ctx, s.host.Heap(), message.Name{Name: string(m.Data), Address: a.Address, Tag: a.Token}, r.Generation) != nil {
				reply(a)
				return
			}
			s.host.Submit(m, reply) // fetches the stored answer, and waits for all owners if the request asks for that
		}) {
			reply(a)
		}
	}
	if d := s.host.Directory(); directory.HasTags(d) || m.Epoch <= d.Epoch {
		s.host.Submit(m, complete)
		return
	}
	s.beforeLogging(m, reply, func(ctx context.Context) { // the client may know of an upgrade
		_, _ = s.freshDirectory(ctx) // in the old format, the client names the allocation afterwards
		s.host.Submit(m, complete)
	})
}

// handleName handles NAME.
func (s *Server) handleName(m *message.Message, reply service.Reply) {
	m.Company = 0
	if m.Value > message.NameRemove || s.leading(0) == nil || !directory.HasTags(s.host.Directory()) {
		s.host.Submit(m, reply)
		return
	}
	s.beforeLogging(m, reply, func(ctx context.Context) {
		prepared := m
		d, err := s.freshDirectory(ctx)
		if err == nil {
			prepared, err = Prepare(ctx, s.host.Heap(), d, m)
		}
		if err != nil {
			reply(m.Answer(message.Unavailable, fmt.Sprintf("the company of a named allocation is not responding (%.200v); nothing was changed; try again", err)))
			return
		}
		s.host.Submit(prepared, func(a *message.Message) {
			if a.Status == message.Stale && prepared.Length != m.Length { // the generation is this node's, so another attempt can succeed
				a = m.Answer(message.Busy, a.Text)
			}
			reply(a)
		})
	})
}

// releasingNames wraps the handler of an operation that can free allocations.
func (s *Server) releasingNames(next service.Handler) service.Handler {
	return func(m *message.Message, reply service.Reply) {
		d := s.host.Directory()
		// The cached directory may lack a new name. FREE carries the epoch that its client knows, but a transaction does not.
		outdated := m.Op == message.FREE && m.Epoch > d.Epoch || m.Op != message.FREE && !directory.HasTags(d) && len(message.FreedBy(m.Data)) > 0
		if !outdated || s.leading(m.Company) == nil {
			s.freeWithNames(d, m, reply, next)
			return
		}
		s.beforeLogging(m, reply, func(ctx context.Context) {
			d, _ := s.freshDirectory(ctx) // unnamed allocations must remain freeable while the directory is down
			s.freeWithNames(d, m, reply, next)
		})
	}
}

// freedNames lists the entries of d for the allocations that m frees, and predicts whether m can succeed.
func (s *Server) freedNames(d *message.Directory, m *message.Message) (names []message.Name, possible bool) {
	if len(d.Names) == 0 || m.Op == message.FREE && d.NameOf(m.Address) == "" || (m.Op == message.CHANGE || m.Op == message.PLEDGE) && len(message.FreedBy(m.Data)) == 0 {
		return nil, false
	}
	var freed []message.Addr
	if r := s.leading(m.Company); r != nil {
		service.View(r, func(c *company.Company) { freed, possible = c.Frees(m) })
	}
	for _, a := range freed {
		if i := slices.IndexFunc(d.Names, func(e message.Name) bool { return e.Address == a }); i >= 0 {
			names = append(names, d.Names[i])
		}
	}
	return names, possible
}

// freeWithNames runs next. The names end with their tags in that log entry, so the directory is only tidied afterwards.
func (s *Server) freeWithNames(d *message.Directory, m *message.Message, reply service.Reply, next service.Handler) {
	names, possible := s.freedNames(d, m)
	if len(names) == 0 {
		next(m, reply)
		return
	}
	if !directory.HasTags(d) {
		s.freeUntagged(names, possible, m, reply, next)
		return
	}
	// Purging before the reply keeps cached directories, and clients that do not know tags, up to date.
	purge := func(a *message.Message) {
		if a.Status != message.Done || m.Op == message.PLEDGE || !s.spawn(m.Company, func(ctx context.Context) {
			if d, err := s.freshDirectory(ctx); err == nil { // after a failure, Sweep does it
				_ = Purge(ctx, s.host.Heap(), d, func(e message.Name) bool {
					return slices.ContainsFunc(names, func(freed message.Name) bool { return freed.Address == e.Address })
				})
			}
			reply(a)
		}) {
			reply(a)
		}
	}
	if !slices.ContainsFunc(names, func(e message.Name) bool { return e.Tag == 0 }) {
		next(m, purge)
		return
	}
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

func cannotEndName(m *message.Message, e message.Name, err error) *message.Message {
	return m.Answer(message.Unavailable, fmt.Sprintf("%s was not freed, because the directory cannot remove its name %s right now (%.200v); try again", e.Address, e.Name, err))
}

// Sweep finishes what earlier leaders and failed steps have left in a company that this node leads: it completes pending
// allocations, adopts entries from format 5, and purges entries whose tags have ended.
func (s *Server) Sweep(r *owner.Replica) {
	d := s.host.Directory()
	if !directory.HasTags(d) {
		return
	}
	var pending, untagged, suspect []message.Name
	service.View(r, func(c *company.Company) {
		pending = c.PendingNames()
		for _, e := range d.Names {
			switch home, _ := e.Address.Company(); {
			case home != r.ID:
			case e.Tag == 0:
				untagged = append(untagged, e)
			case e.Tag != c.Tag(e.Address):
				suspect = append(suspect, e)
			}
		}
	})
	if len(pending)+len(untagged)+len(suspect) == 0 {
		return
	}
	if _, running := s.sweeping.LoadOrStore(r.ID, nil); running {
		return
	}
	if !s.spawn(r.ID, func(ctx context.Context) { // the next sweep repeats what fails
		defer s.sweeping.Delete(r.ID)
		// One that waits for an unreachable company uses up the sweep's time, so it must not always come first.
		rand.Shuffle(len(pending), func(i, j int) { pending[i], pending[j] = pending[j], pending[i] })
		for _, e := range pending {
			_ = Complete(ctx, s.host.Heap(), e, r.Generation)
		}
		for _, e := range untagged {
			_ = Adopt(ctx, s.host.Heap(), d, e)
		}
		_ = Purge(ctx, s.host.Heap(), d, func(e message.Name) bool { return slices.Contains(suspect, e) })
		if len(untagged)+len(suspect) > 0 {
			_, _ = s.freshDirectory(ctx)
		}
	}) {
		s.sweeping.Delete(r.ID)
	}
}
