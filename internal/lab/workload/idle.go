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
)

// idleState is keys and a lock that nothing rewrites, so no request repairs what a move, a compaction or a restore has damaged.
type idleState struct {
	rows     []client.TableRow // the last one stands for the lock
	from, to time.Time         // when they were read
}

func makeIdle(ctx context.Context, r *run) (err error) {
	h := r.heaps[0]
	r.addCells(keyCell, "k", 1)
	for n, values := range []string{`{"a":"text"}`, `{"a":"text","b":"int?"}`} {
		var puts []tables.Put
		for i := n * idleKeys; i < (n+1)*idleKeys; i++ {
			puts = append(puts, tables.Put{Key: fmt.Sprint("gap", i), Value: fmt.Appendf(nil, `{"a":%q}`, letters(0, idleGap))},
				tables.Put{Key: fmt.Sprint("idle", i), Value: fmt.Appendf(nil, `{"a":%q}`, letters(r.value(), i)), TTL: time.Duration(i%3) * ttlUnit})
		}
		if _, err := h.MakeTable(ctx, message.Table{Name: r.object, Key: "text", Types: []json.RawMessage{[]byte(values)}}); err != nil && message.CodeOf(err) != message.Taken {
			return err
		}
		if _, err := h.TablePutBatch(ctx, r.object, puts); err != nil {
			return err
		}
	}
	if _, err := h.AcquireLock(ctx, r.object, client.LockOptions{TTL: longTTL, Wait: client.NoWait}); err != nil && message.CodeOf(err) != message.Taken { // by an earlier attempt
		return err
	}
	if r.idle, err = r.readIdle(ctx, h); err == nil {
		_, err = h.TableRemovePrefix(ctx, r.object, "gap")
	}
	return err
}

func (r *run) readIdle(ctx context.Context, h *client.Heap) (idleState, error) {
	from := time.Now()
	rows, err := allRows(ctx, h, r.object, client.TableQuery{Prefix: "idle", Values: true})
	if l, failed := h.GetLock(ctx, r.object); message.CodeOf(failed) != message.Missing {
		rows = append(rows, client.TableRow{Key: "lock", Value: message.JSON(l.Holder), Version: l.Token, LeftMS: uint64(l.Left.Milliseconds())})
		err = cmp.Or(err, failed)
	}
	return idleState{rows, from, time.Now()}, err
}

// checkIdle compares the idle state with its first reading (WORKLOAD9).
func checkIdle(s *scenario) {
	var now idleState
	if !s.throughGo(history.Read, "read idle keys", func(ctx context.Context, h *client.Heap) (err error) {
		now, err = s.readIdle(ctx, h)
		return err
	}) || s.Now() > longTTL/4 { // the lock expires in the end
		return
	}
	slack := s.idle.to.Sub(s.idle.from) + now.to.Sub(now.from) + 2*s.cfg.Skew + time.Second
	if s.skewed(0) || s.Now() > longestRepeat { // Settle forgets old windows
		slack = longTTL
	}
	s.mu.Lock()
	lossy := slices.ContainsFunc(s.windows, func(w *window) bool { return w.cause == rollback && w.restores == nil })
	s.mu.Unlock()
	for _, was := range s.idle.rows {
		i := slices.IndexFunc(now.rows, func(x client.TableRow) bool { return x.Key == was.Key })
		if i < 0 {
			s.expect(lossy, "%s is gone", was.Key)
			continue
		}
		is, age := now.rows[i], now.to.Sub(s.idle.to)
		drift := time.Duration(is.LeftMS-was.LeftMS)*time.Millisecond + age
		sameDeadline := is.LeftMS+was.LeftMS == 0 || min(is.LeftMS, was.LeftMS) > 0 && drift.Abs() <= slack
		s.expect(sameDeadline && slices.Equal(is.Value, was.Value) && is.Type == was.Type && (is.Version == was.Version || s.rolledBack(0)),
			"%s has become %s in %v, although nothing changes it", message.JSON(was), message.JSON(is), age)
	}
	s.step(to("PUT /v1/tables/%s", s.object).with(`{"keys":"text","type":{"a":"text","b":"text?"}}`), message.Taken)
	nearlyIdle := letters(0, 3*message.PageSize) // successive snapshots differ in few of its bytes
	nearlyIdle[s.dice.IntN(len(nearlyIdle))]++
	s.step(to("PUT /v1/tables/%s/large", s.object).with(`{"a":%q}`, nearlyIdle))
}
