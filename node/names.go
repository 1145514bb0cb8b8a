package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/server/naming"
	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

// The handlers in this file run the steps of package naming around the requests that create or end names.

const (
	nameTime      = 2 * time.Second // for one step; the client's next attempt or the next sweep continues after a timeout
	mostNameTasks = 1024            // of each kind on a node; further requests are refused with Busy
)

// nameTask runs f in the background. It returns false if the node is stopping or already runs too many such tasks.
func (n *Node) nameTask(company message.CompanyID, f func(ctx context.Context)) bool {
	// Tasks of companies wait for tasks of the directory, so the two kinds must not compete for slots.
	running := &n.nameTasks[min(company, 1)]
	started := running.Add(1) <= mostNameTasks && n.spawn(func() {
		defer running.Add(-1)
		ctx, cancel := context.WithTimeout(n.ctx, nameTime)
		defer cancel()
		f(ctx)
	})
	if !started {
		running.Add(-1)
	}
	return started
}

// beforeLogging is nameTask for work that precedes a request's log entry.
func (n *Node) beforeLogging(m *message.Message, reply func(*message.Message), f func(ctx context.Context)) {
	if !n.nameTask(m.Company, f) {
		reply(m.Answer(message.Busy, fmt.Sprintf("node %s is stopping or has too many requests about names; nothing was done, try again", n.cfg.ID)))
	}
}

// leading returns the replica of a company if this node leads it, and nil otherwise.
func (n *Node) leading(id message.CompanyID) *owner.Replica {
	if r := n.host.Replica(id); r != nil && r.Leads() {
		return r
	}
	return nil
}

// freshDirectory fetches the current directory. If that fails, it returns the cached one with the error.
func (n *Node) freshDirectory(ctx context.Context) (*message.Directory, error) {
	if r := n.leading(0); r != nil && r.CatchUp(ctx) == nil { // saves encoding and decoding the directory
		n.readDirectory()
		return n.directory.Load(), nil
	}
	d, err := n.heap.Decided(ctx)
	if err == nil {
		n.learn(d)
	}
	return n.directory.Load(), err
}

// allocate handles MALLOC and COMMIT. For a request with a name, it completes the pending allocation before it replies.
func allocate(n *Node, m *message.Message, reply func(*message.Message)) {
	var r *owner.Replica
	if len(m.Data) > 0 {
		r = n.leading(m.Company)
	}
	if r == nil {
		logged(n, m, reply)
		return
	}
	complete := func(a *message.Message) {
		pending := a.Status == message.Retry && a.Token != 0 && len(a.Data) == 0 // with data, it waits for acknowledgements
		if !pending || !n.nameTask(m.Company, func(ctx context.Context) {
			if naming.Complete(ctx, n.heap, message.Name{Name: string(m.Data), Address: a.Address, Tag: a.Token}, r.Generation) != nil {
				reply(a)
				return
			}
			logged(n, m, reply) // fetches the stored answer, and waits for all owners if the request asks for that
		}) {
			reply(a)
		}
	}
	if d := n.directory.Load(); directory.HasTags(d) || m.Epoch <= d.Epoch {
		logged(n, m, complete)
		return
	}
	n.beforeLogging(m, reply, func(ctx context.Context) { // the client may know of an upgrade
		_, _ = n.freshDirectory(ctx) // in the old format, the client names the allocation afterwards
		logged(n, m, complete)
	})
}

// changeName handles NAME.
func changeName(n *Node, m *message.Message, reply func(*message.Message)) {
	m.Company = 0
	if m.Value > message.NameRemove || n.leading(0) == nil || !directory.HasTags(n.directory.Load()) {
		directoryLogged(n, m, reply)
		return
	}
	n.beforeLogging(m, reply, func(ctx context.Context) {
		prepared := m
		d, err := n.freshDirectory(ctx)
		if err == nil {
			prepared, err = naming.Prepare(ctx, n.heap, d, m)
		}
		if err != nil {
			reply(m.Answer(message.Unavailable, fmt.Sprintf("the company of a named allocation does not answer (%.200v); nothing was done, try again", err)))
			return
		}
		directoryLogged(n, prepared, func(a *message.Message) {
			if a.Status == message.Stale && prepared.Length != m.Length { // the generation is this node's, so another attempt can succeed
				a = m.Answer(message.Busy, a.Text)
			}
			reply(a)
		})
	})
}

// endingNames wraps the handler of an operation that can free allocations.
func endingNames(next handler) handler {
	return func(n *Node, m *message.Message, reply func(*message.Message)) {
		d := n.directory.Load()
		// The cached directory may lack a new name. FREE carries the epoch that its client knows, but a transaction does not.
		outdated := m.Op == message.FREE && m.Epoch > d.Epoch || m.Op != message.FREE && !directory.HasTags(d) && len(message.FreedBy(m.Data)) > 0
		if !outdated || n.leading(m.Company) == nil {
			n.freeWithNames(d, m, reply, next)
			return
		}
		n.beforeLogging(m, reply, func(ctx context.Context) {
			d, _ := n.freshDirectory(ctx) // unnamed allocations must remain freeable while the directory is down
			n.freeWithNames(d, m, reply, next)
		})
	}
}

// freedNames lists the entries of d for the allocations that m frees, and predicts whether m can succeed.
func (n *Node) freedNames(d *message.Directory, m *message.Message) (names []message.Name, possible bool) {
	if len(d.Names) == 0 || m.Op == message.FREE && d.NameOf(m.Address) == "" || (m.Op == message.CHANGE || m.Op == message.PLEDGE) && len(message.FreedBy(m.Data)) == 0 {
		return nil, false
	}
	var freed []message.Addr
	if r := n.leading(m.Company); r != nil {
		source{r}.view(func(c *company.Company) { freed, possible = c.Frees(m) })
	}
	for _, a := range freed {
		if i := slices.IndexFunc(d.Names, func(e message.Name) bool { return e.Address == a }); i >= 0 {
			names = append(names, d.Names[i])
		}
	}
	return names, possible
}

// freeWithNames runs next. The names end with their tags in that log entry, so the directory is only tidied afterwards.
func (n *Node) freeWithNames(d *message.Directory, m *message.Message, reply func(*message.Message), next handler) {
	names, possible := n.freedNames(d, m)
	if len(names) == 0 {
		next(n, m, reply)
		return
	}
	if !directory.HasTags(d) {
		n.freeUntagged(names, possible, m, reply, next)
		return
	}
	// Purging before the reply keeps cached directories, and clients that do not know tags, up to date.
	purge := func(a *message.Message) {
		if a.Status != message.Done || m.Op == message.PLEDGE || !n.nameTask(m.Company, func(ctx context.Context) {
			if d, err := n.freshDirectory(ctx); err == nil { // after a failure, sweepNames does it
				_ = naming.Purge(ctx, n.heap, d, func(e message.Name) bool {
					return slices.ContainsFunc(names, func(freed message.Name) bool { return freed.Address == e.Address })
				})
			}
			reply(a)
		}) {
			reply(a)
		}
	}
	if !slices.ContainsFunc(names, func(e message.Name) bool { return e.Tag == 0 }) {
		next(n, m, purge)
		return
	}
	n.beforeLogging(m, reply, func(ctx context.Context) {
		for _, e := range names {
			if e.Tag != 0 {
				continue
			}
			if err := naming.Adopt(ctx, n.heap, d, e); err != nil {
				reply(cannotEndName(m, e, err))
				return
			}
		}
		_, _ = n.freshDirectory(ctx) // spares the next attempt the adoption
		next(n, m, purge)
	})
}

func cannotEndName(m *message.Message, e message.Name, err error) *message.Message {
	return m.Answer(message.Unavailable, fmt.Sprintf("%s was not freed, because the directory cannot end its name %s now (%.200v); try again", e.Address, e.Name, err))
}

// sweepNames finishes what earlier leaders and failed steps have left in a company that this node leads: it completes pending
// allocations, adopts entries from format 5, and purges entries whose tags have ended.
func (n *Node) sweepNames(r *owner.Replica) {
	d := n.directory.Load()
	if !directory.HasTags(d) {
		return
	}
	var pending, untagged, suspect []message.Name
	source{r}.view(func(c *company.Company) {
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
	if _, running := n.nameSweeps.LoadOrStore(r.ID, nil); running {
		return
	}
	if !n.nameTask(r.ID, func(ctx context.Context) { // the next sweep repeats what fails
		defer n.nameSweeps.Delete(r.ID)
		// One that waits for an unreachable company uses up the sweep's time, so it must not always come first.
		rand.Shuffle(len(pending), func(i, j int) { pending[i], pending[j] = pending[j], pending[i] })
		for _, e := range pending {
			_ = naming.Complete(ctx, n.heap, e, r.Generation)
		}
		for _, e := range untagged {
			_ = naming.Adopt(ctx, n.heap, d, e)
		}
		_ = naming.Purge(ctx, n.heap, d, func(e message.Name) bool { return slices.Contains(suspect, e) })
		if len(untagged)+len(suspect) > 0 {
			_, _ = n.freshDirectory(ctx)
		}
	}) {
		n.nameSweeps.Delete(r.ID)
	}
}
