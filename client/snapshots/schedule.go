package snapshots

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/message"
)

// Schedule makes the cluster take periodic snapshots, starting now, and retain the newest s.Keep of them. If s.EveryMS is 0,
// the cluster stops taking them and keeps the existing ones.
//
// If s.To is set, every node also writes the snapshots as files into that directory on its own host. Schedule does not check
// that they can; Status reports those that fail.
func (sc SnapshotClient) Schedule(ctx context.Context, s message.Schedule) error {
	if s.To != "" {
		if err := directory.CheckBackupPath(s.To); err != nil {
			return err
		}
	}
	return idempotency.Once(ctx, sc.rpc, message.SCHEDULE, func(cl *rpc.Client) error {
		return cl.Change(ctx, message.SCHEDULE, s)
	})
}

// TakeScheduled takes a scheduled snapshot, and removes the scheduled ones that exceed the retention count.
func TakeScheduled(ctx context.Context, sc SnapshotClient, s message.Schedule) error {
	_, err := sc.create(ctx, message.Snapshot{Note: "every " + FormatInterval(s), Scheduled: true})
	if err != nil {
		return err
	}

	d, err := sc.rpc.Decided(ctx)
	if err != nil {
		return err
	}
	for _, id := range beyondRetention(d.Snapshots, s.Keep) {
		if d.Restoring != nil && d.Restoring.Undo.Undoes == id {
			continue // this is the snapshot that is being restored, and its registers are still needed
		}
		dropErr := sc.DropSnapshot(ctx, id)
		if dropErr != nil && message.CodeOf(dropErr) != message.Missing { // Missing: another client removed it first
			err = errors.Join(err, fmt.Errorf("remove snapshot %.8s: %w", id, dropErr))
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

// ParseInterval parses the interval of a schedule: a duration of at least a second, such as 30m or 1d.
func ParseInterval(text string) (time.Duration, error) {
	decimal := text
	if number, ok := strings.CutSuffix(text, "d"); ok {
		if days, err := message.ParseNumber(number); err == nil { // whole days may be written like any other number, such as 0x10
			decimal = fmt.Sprint(days, "d")
		}
	}
	d, err := message.ParseDuration(decimal)
	if err != nil || d < time.Second {
		return 0, message.Errorf(message.InvalidArgument, "invalid interval %s: expected off or a duration of at least 1s, such as 30m, 1h or 1d", message.Quote(text))
	}
	return d, nil
}

// DescribeSchedule says in a sentence what a schedule does.
func DescribeSchedule(s message.Schedule) string {
	text := fmt.Sprintf("the cluster takes a snapshot every %s and keeps the newest %d", FormatInterval(s), s.Keep)
	if s.To != "" {
		text += "; every node also writes them to " + s.To + " on its own host"
	}
	return text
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
