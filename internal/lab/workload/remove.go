package workload

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// expectNoLeftovers reports objects of scenarios that outlived their removal, or that a late repeat has created again.
func (r *run) expectNoLeftovers(ctx context.Context) {
	if r.rolledBack(0) || r.lostStep.Load() { // a rollback or an unanswered step may explain leftovers
		return
	}

	var d *message.Directory
	err := r.retry(ctx, func(ctx context.Context) (err error) {
		d, err = r.heaps[0].Decided(ctx)
		return err
	})
	if err != nil {
		r.addFinding(history.Stuck, "cannot read the directory: %v", err)
		return
	}

	ofScenario := regexp.MustCompile(`"` + regexp.QuoteMeta(r.object) + `-\d+"`) // the form of a scenario's id
	listed := message.JSON([]any{d.Tables, d.Jobs, d.Snapshots})
	if name := ofScenario.Find(listed); name != nil {
		r.addFinding(history.Unexpected, "the directory still lists %s, although its removal was acknowledged", name)
	}
}

// Remove removes what the workloads have created, after Finish or Close. Registers cannot be removed.
func (s *Set) Remove(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*s.cfg.Patience)
	defer cancel()
	err = wait.Each(s.created, func(a message.Addr) error { return s.heaps[0].Free(ctx, a) })
	s.created = nil // a freed address may be someone else's at the next call

	// Use the outer context, because an attempt may need longer than the Config.Timeout that retry gives it.
	namedErr := s.retry(ctx, func(context.Context) error { return s.removeNamed(ctx, s.heaps[0]) })
	return errors.Join(err, namedErr)
}

// removeNamed removes the objects whose names or notes start with Config.Prefix. It succeeds only if it finds none, so the
// caller repeats it until a listing confirms the removal.
func (s *Set) removeNamed(ctx context.Context, h *client.Heap) error {
	tables, tablesErr := h.Tables(ctx)
	namespaces, namespacesErr := h.Namespaces(ctx)
	names, namesErr := h.Names(ctx)
	modules, modulesErr := h.Jobs(ctx)
	saved, savedErr := h.Snapshots(ctx)
	err := errors.Join(tablesErr, namespacesErr, namesErr, modulesErr, savedErr)

	remove := func(name string, drop func(context.Context, string) error) {
		if strings.HasPrefix(name, s.cfg.Prefix) {
			err = errors.Join(err, fmt.Errorf("%s was still listed", name), drop(ctx, name))
		}
	}
	for _, t := range tables {
		remove(t.Name, h.DropTable)
	}
	for _, t := range namespaces {
		remove(t.Name, h.DropNamespace)
	}
	for _, n := range names {
		remove(n.Name, func(ctx context.Context, _ string) error { return h.Free(ctx, n.Address) })
	}
	for _, j := range modules {
		remove(j.Name, h.DropJob)
	}
	for _, x := range saved {
		remove(x.Note, func(ctx context.Context, _ string) error { return h.DropSnapshot(ctx, x.ID) })
	}

	// The error is ignored, because any lock that is missed here expires.
	locks, _, _ := h.Locks(ctx, s.cfg.Prefix, 100)
	for _, l := range locks {
		remove(l.Name, func(ctx context.Context, name string) error { return h.ReleaseLock(ctx, name, l.Token) })
	}
	return err
}

// AwaitEmpty follows Remove in a cluster that has no other users. It returns an error if an allocation has leaked. before lists
// those that existed before Start.
func (s *Set) AwaitEmpty(ctx context.Context, before []message.Allocation) error {
	// Some leaks are legitimate, and then nothing is checked.
	// A script cannot free a block that a rollback has brought back, or whose address it never received. An unanswered malloc
	// from a preallocated run also leaks, because it has no idempotency key.
	if s.rolledBack(0) || s.lostStep.Load() || s.settings.Runs > 0 {
		return nil
	}
	return s.retry(ctx, func(ctx context.Context) error {
		left, err := s.heaps[0].Table(ctx, 0, len(before)+5) // lists the allocations; a few leaked ones suffice for the error
		left = slices.DeleteFunc(left, func(a message.Allocation) bool {
			return slices.ContainsFunc(before, func(b message.Allocation) bool { return a.Address == b.Address })
		})
		if len(left) > 0 {
			return fmt.Errorf("allocations have leaked: %s", message.JSON(left))
		}
		return err
	})
}
