package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

const (
	idleKeys = 24   // of each value type
	idleGap  = 3500 // bytes between their values; less than a page, so compaction must move the values to release them

	idleLock = "lock" // the key of the row that stands for the lock
)

// idleState is a reading of the idle keys and the idle lock. Nothing ever rewrites those, so no later request can hide what a
// slot move, a compaction or a restore has damaged.
type idleState struct {
	rows     []client.TableRow // the last one stands for the lock
	from, to time.Time         // when the reading began and ended
}

// makeIdle creates the idle keys in two versions of the table's value type, with filler keys between them. It records their state,
// and then removes the filler keys, so that a compaction has something to do.
func makeIdle(ctx context.Context, r *run) (err error) {
	h := r.heaps[0]
	r.addCells(keyCell, "k", 1) // every workload needs a cell, but this one is not among the idle keys
	for n, values := range []string{`{"a":"text"}`, `{"a":"text","b":"int?"}`} {
		var puts []tables.Put
		for i := n * idleKeys; i < (n+1)*idleKeys; i++ {
			gap := tables.Put{Key: fmt.Sprint("gap", i), Value: fmt.Appendf(nil, `{"a":%q}`, letters(0, idleGap))}
			idle := tables.Put{
				Key:   fmt.Sprint("idle", i),
				Value: fmt.Appendf(nil, `{"a":%q}`, letters(r.value(), i)),
				TTL:   time.Duration(i%3) * ttlUnit, // a third of the keys never expire
			}
			puts = append(puts, gap, idle)
		}

		// The first round creates the table, and the second adds its type. Taken can follow an earlier attempt at the setup.
		table := message.Table{Name: r.object, Key: "text", Types: []json.RawMessage{[]byte(values)}}
		_, err := h.MakeTable(ctx, table)
		if err != nil && message.CodeOf(err) != message.Taken {
			return err
		}
		if _, err := h.TablePutBatch(ctx, r.object, puts); err != nil {
			return err
		}
	}

	_, err = h.AcquireLock(ctx, r.object, client.LockOptions{TTL: longTTL, Wait: client.NoWait})
	if err != nil && message.CodeOf(err) != message.Taken { // an earlier attempt may have taken it
		return err
	}

	r.idle, err = r.readIdle(ctx, h)
	if err != nil {
		return err
	}
	_, err = h.TableRemovePrefix(ctx, r.object, "gap")
	return err
}

// readIdle reads the idle keys, and the lock as one more row.
func (r *run) readIdle(ctx context.Context, h *client.Heap) (idleState, error) {
	from := time.Now()
	rows, err := allRows(ctx, h, r.object, client.TableQuery{Prefix: "idle", Values: true})

	l, lockErr := h.GetLock(ctx, r.object)
	if message.CodeOf(lockErr) != message.Missing {
		rows = append(rows, client.TableRow{
			Key:     idleLock,
			Value:   message.JSON(l.Holder),
			Version: l.Token,
			LeftMS:  uint64(l.Left.Milliseconds()),
		})
		err = cmp.Or(err, lockErr)
	}
	return idleState{rows, from, time.Now()}, err
}

// checkIdle compares the idle state with its first reading (WORKLOAD9).
func checkIdle(s *scenario) {
	var now idleState
	running := s.throughGo(history.Read, "read idle keys", func(ctx context.Context, h *client.Heap) (err error) {
		now, err = s.readIdle(ctx, h)
		return err
	})
	if !running || s.Now() > longTTL/4 { // the lock expires eventually
		return
	}

	// A deadline may seem to move by the duration of both readings, and by the differences between clocks.
	slack := s.idle.to.Sub(s.idle.from) + now.to.Sub(now.from) + 2*s.cfg.Skew + time.Second
	// The run may be so old that Settle has discarded the record of wrong clocks.
	maybeSkewed := s.skewed(0) || s.Now() > longestRepeat

	// A recovery may lose keys, whereas a restore of a snapshot must keep them.
	s.mu.Lock()
	lossy := slices.ContainsFunc(s.windows, (*window).losesData)
	s.mu.Unlock()

	for _, want := range s.idle.rows {
		i := slices.IndexFunc(now.rows, func(x client.TableRow) bool { return x.Key == want.Key })
		if i < 0 {
			s.expect(lossy, "%s is gone", want.Key)
			continue
		}

		got := now.rows[i]
		age := now.to.Sub(s.idle.to)
		drift := time.Duration(got.LeftMS-want.LeftMS)*time.Millisecond + age // 0 if the time left has shrunk by exactly age
		neitherExpires := got.LeftMS+want.LeftMS == 0
		bothExpire := min(got.LeftMS, want.LeftMS) > 0
		earliest, latest := -slack, slack // the limits of the drift
		k := keyCell
		if want.Key == idleLock {
			k = lockCell
			latest = longTTL - time.Duration(want.LeftMS)*time.Millisecond + age + slack // a new leader starts its TTL again
			if s.format < LeaderTimedFormat {
				latest += unknownTTL
			}
		}
		if maybeSkewed && s.expiresByWallClock(k) {
			earliest, latest = -longTTL, longTTL
		}
		sameDeadline := neitherExpires || (bothExpire && earliest <= drift && drift <= latest)
		sameValue := slices.Equal(got.Value, want.Value) && got.Type == want.Type
		unchanged := sameDeadline && sameValue && (got.Version == want.Version || s.rolledBack(0)) // a rollback renews versions
		s.expect(unchanged, "%s has become %s in %v, although nothing changes it", message.JSON(want), message.JSON(got), age)
	}

	// The table must still refuse a type that conflicts with its own.
	s.step(newHTTP("PUT /v1/tables/%s", s.object).withBody(`{"keys":"text","type":{"a":"text","b":"text?"}}`), message.Taken)

	// Rewrite a large value with one byte changed, so that successive snapshots differ in few of its bytes.
	nearlyIdle := letters(0, 3*message.PageSize)
	nearlyIdle[s.rng.IntN(len(nearlyIdle))]++
	s.step(newHTTP("PUT /v1/tables/%s/large", s.object).withBody(`{"a":%q}`, nearlyIdle))
}
