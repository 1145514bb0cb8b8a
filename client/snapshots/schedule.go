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

// Schedule makes the cluster take periodic snapshots, starting now, and retain the newest s.Keep of them. If s.EveryMS is 0,
// the cluster stops taking them and keeps the existing ones.
func (sc SnapshotClient) Schedule(ctx context.Context, s message.Schedule) error {
	return idempotency.Once(ctx, sc.backend, message.SCHEDULE, func(b Backend) error { return rpc.Change(ctx, b, message.SCHEDULE, s) })
}

// TakeScheduled takes a scheduled snapshot, and removes the scheduled ones that exceed the retention count.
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
		if e := sc.DropSnapshot(ctx, id); e != nil && message.CodeOf(e) != message.Missing { // Missing: another client removed it first
			err = errors.Join(err, fmt.Errorf("remove snapshot %.8s: %w", id, e))
		}
	}
	return err
}

// FormatInterval formats the interval of a schedule, as in 1h, 1h30m or 20s.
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

// beyondRetention returns the IDs of the scheduled snapshots, except for the newest keep.
func beyondRetention(all []message.Snapshot, keep int) (ids []string) {
	for _, s := range all {
		if s.Scheduled {
			ids = append(ids, s.ID)
		}
	}
	return ids[:max(len(ids)-keep, 0)]
}
