package naming

import (
	"context"
	"math/rand/v2"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Sweep does the background work for a company that this node leads. It loads the company's names into the directory after a
// restore or a recovery. Otherwise it purges the entries of ended tags, completes the tags that earlier leaders and failed steps have
// left pending, and adopts entries from format 5. When there is nothing to do, its cost does not depend on the number of names.
func (s *Server) Sweep(r *owner.Replica) {
	d := s.host.Directory()
	if c := d.Company(r.ID); c != nil && c.Unindexed { // restored or recovered, and the directory lacks its names
		s.sweep(r, func(context.Context) { s.load(r) }) // load sets its own timeouts, because it may take longer than one step
		return
	}

	var pending, untagged []message.Name // the pending tags, and the company's entries from format 5
	var report message.NameReport        // the first batch of ended tags
	err := service.View(r, func(c *company.Company) {
		pending = c.PendingNames()
		report = c.EndedNames()
	})
	if err != nil {
		return
	}
	for _, e := range d.Names {
		if e.Tag == 0 && homeOf(e) == r.ID {
			untagged = append(untagged, e)
		}
	}
	if len(pending)+len(untagged)+len(report.Names) == 0 {
		return
	}

	s.sweep(r, func(ctx context.Context) {
		s.syncEnded(ctx, r, report)
		s.completePending(ctx, r, pending)

		for _, e := range untagged {
			_ = Adopt(ctx, s.host.Heap(), d, e) // the next sweep repeats a failure
		}
		if len(untagged) > 0 {
			_, _ = s.freshDirectory(ctx) // so that the next sweep sees the tags
		}
	})
}

// syncEnded purges the entries of a company's ended tags, one batch after another. report is the first batch.
func (s *Server) syncEnded(ctx context.Context, r *owner.Replica, report message.NameReport) {
	for len(report.Names) > 0 {
		err := Sync(ctx, s.host.Heap(), report, r.Generation)
		lastBatch := len(report.Names) != message.MaxNameBatch
		if err != nil || lastBatch {
			return
		}
		if err := service.View(r, func(c *company.Company) { report = c.EndedNames() }); err != nil {
			return
		}
	}
}

// completePending completes those of the tags that are still pending.
func (s *Server) completePending(ctx context.Context, r *owner.Replica, pending []message.Name) {
	if len(pending) > 0 { // most have been completed by their own requests since Sweep listed them
		var still []message.Name
		if err := service.View(r, func(c *company.Company) { still = c.PendingNames() }); err != nil {
			return
		}
		pending = slices.DeleteFunc(pending, func(n message.Name) bool { return !slices.Contains(still, n) })
	}

	// A tag that waits for an unreachable company uses up the sweep's time, so it must not always come first.
	rand.Shuffle(len(pending), func(i, j int) { pending[i], pending[j] = pending[j], pending[i] })
	for _, e := range pending {
		adopting := false
		if err := service.View(r, func(c *company.Company) { adopting = c.TagState(e) == message.TagAdopting }); err != nil {
			return
		}
		_ = s.complete(ctx, r, e, adopting)
	}
}

// sweep runs f in the background, unless the company's last sweep is still running. The next sweep repeats what fails.
func (s *Server) sweep(r *owner.Replica, f func(context.Context)) {
	if _, running := s.sweeping.LoadOrStore(r.ID, nil); running {
		return
	}
	started := s.spawn(r.ID, func(ctx context.Context) {
		defer s.sweeping.Delete(r.ID)
		f(ctx)
	})
	if !started {
		s.sweeping.Delete(r.ID)
	}
}

// load sends all names of a company to the directory. Each batch has its own timeout. After a failure, the next sweep starts again.
func (s *Server) load(r *owner.Replica) {
	// step runs one step with its own timeout, and reports whether it succeeded while this node leads.
	step := func(f func(context.Context) error) bool {
		ctx, cancel := wait.Within(s.host.Context(), loadTimeout)
		defer cancel()
		return r.Leads() && f(ctx) == nil
	}

	// The cached directory may be of another generation than the replica, and a new leader may not have applied its whole log.
	if c := s.host.Directory().Company(r.ID); c.Generation != r.Generation || !step(r.CatchUp) {
		return
	}

	inherited, err := inheritedTags(r)
	if err != nil {
		return
	}
	for _, n := range inherited { // reject the tags that were pending before a recovery (NAMING4)
		if !step(func(ctx context.Context) error { return Discard(ctx, s.host.Heap(), n, r.Generation) }) {
			return
		}
	}

	// Send the names in batches, by address. An empty batch tells the directory that the list is complete.
	from := r.ID.Base()
	report := message.NameReport{Company: r.ID}
	for !report.Complete {
		if err := service.View(r, func(c *company.Company) { report.Names = c.Names(from, message.MaxNameBatch) }); err != nil {
			return
		}
		report.Complete = len(report.Names) == 0
		if !report.Complete {
			from = report.Names[len(report.Names)-1].Address + 1
		}
		if !step(func(ctx context.Context) error { return Load(ctx, s.host.Heap(), report, r.Generation) }) {
			return
		}
	}

	// Update the cached directory, so that the next sweep does not load the names again.
	step(func(ctx context.Context) error {
		_, err := s.freshDirectory(ctx)
		return err
	})
}

// inheritedTags lists the pending tags that an earlier generation of a company has issued. A tag is at least the log index of the
// entry that issued it, and an index contains its generation, so GenerationOf works for tags too. The list omits the tags that
// adopt an entry from format 5, because those never add a name.
func inheritedTags(r *owner.Replica) (inherited []message.Name, err error) {
	err = service.View(r, func(c *company.Company) {
		for _, n := range c.PendingNames() {
			if message.GenerationOf(n.Tag) != r.Generation && c.TagState(n) != message.TagAdopting {
				inherited = append(inherited, n)
			}
		}
	})
	return inherited, err
}
