package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// freeWords frees the allocations that hold the words of cells.
func freeWords(ctx context.Context, h *client.Heap, cells []*cell) error {
	var starts []message.Addr
	for _, c := range cells {
		for _, word := range c.words {
			if a, err := h.Lookup(ctx, word); err != nil {
				return err
			} else if !slices.Contains(starts, a.Address) {
				starts = append(starts, a.Address)
			}
		}
	}
	return wait.Each(starts, func(a message.Addr) error { return h.Free(ctx, a) })
}

// Remove removes what the workloads have created, after Finish or Close. Registers cannot be removed.
func (s *Set) Remove(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*s.cfg.Patience)
	defer cancel()
	err = freeWords(ctx, s.heaps[0], s.created)
	s.created = nil // a freed address may be someone else's at the next call
	return errors.Join(err, s.insist(ctx, func(context.Context) error { return s.removeNamed(ctx, s.heaps[0]) }))
}

// removeNamed removes the tables, namespaces, allocations and locks whose names have the prefix. It succeeds only if it finds none.
func (s *Set) removeNamed(ctx context.Context, h *client.Heap) error {
	tables, err1 := h.Tables(ctx)
	namespaces, err2 := h.Namespaces(ctx)
	names, err3 := h.Names(ctx)
	err := errors.Join(err1, err2, err3)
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
	locks, _, _ := h.Locks(ctx, s.cfg.Prefix, 100) // an old format has none, and any that are missed expire
	for _, l := range locks {
		remove(l.Name, func(ctx context.Context, name string) error { return h.ReleaseLock(ctx, name, l.Token) })
	}
	return err
}

// AwaitEmpty follows Remove in a cluster that has no other users. It returns an error if an allocation has leaked. before lists
// those that existed before Start.
func (s *Set) AwaitEmpty(ctx context.Context, before []message.Allocation) error {
	// A script cannot free a block that a rollback has brought back, or whose address it never got. Mallocs from runs have no key.
	if s.rolledBack(0) || s.lostStep.Load() || s.settings.Runs > 0 {
		return nil
	}
	return s.insist(ctx, func(ctx context.Context) error {
		left, err := s.heaps[0].Table(ctx, 0, len(before)+5)
		left = slices.DeleteFunc(left, func(a message.Allocation) bool {
			return slices.ContainsFunc(before, func(b message.Allocation) bool { return a.Address == b.Address })
		})
		if len(left) > 0 {
			return fmt.Errorf("allocations have leaked: %s", message.JSON(left))
		}
		return err
	})
}
