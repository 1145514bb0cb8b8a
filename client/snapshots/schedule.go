package snapshots

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// Schedule has the cluster take snapshots by itself, the first one now, and remove the oldest of those beyond Keep. With EveryMS 0
// it takes no more, and what it took stays.
func (sc SnapshotClient) Schedule(ctx context.Context, s message.Schedule) error {
	return idempotency.Once(ctx, sc.backend, message.SCHEDULE, func(b Backend) error { return rpc.Change(ctx, b, message.SCHEDULE, s) })
}

// TakeScheduled takes the snapshot that a schedule wants now, and removes the oldest that it took and does not keep.
func TakeScheduled(ctx context.Context, sc SnapshotClient, s message.Schedule) error {
	_, err := sc.create(ctx, message.Snapshot{Note: "every " + FormatInterval(s), Scheduled: true})
	if err != nil {
		return err
	}
	d, err := sc.backend.Decided(ctx)
	if err != nil {
		return err
	}
	for _, id := range beyondRetention(d.Snapshots, s.Keep) {
		if e := sc.DropSnapshot(ctx, id); e != nil && message.CodeOf(e) != message.Missing { // somebody else was as fast
			err = errors.Join(err, fmt.Errorf("remove snapshot %.8s: %w", id, e))
		}
	}
	return err
}

// FormatInterval is how often a schedule takes a snapshot, as people write it: 1h, 1h30m, 90s.
func FormatInterval(s message.Schedule) string {
	t := (time.Duration(s.EveryMS) * time.Millisecond).String()
	if cut, ok := strings.CutSuffix(t, "m0s"); ok {
		t = cut + "m"
	}
	if cut, ok := strings.CutSuffix(t, "h0m"); ok {
		t = cut + "h"
	}
	return t
}

// beyondRetention are the snapshots that a schedule took, but for the last ones.
func beyondRetention(all []message.Snapshot, keep int) (ids []string) {
	for _, s := range all {
		if s.Scheduled {
			ids = append(ids, s.ID)
		}
	}
	return ids[:max(len(ids)-keep, 0)]
}
