package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// flag is a word or a key that is set once.
type flag struct {
	set   func(context.Context, *client.Heap) error
	isSet func(context.Context, *client.Heap) (bool, error)
}

// newFlag returns a flag in a random company. Words lie before the memory of models, and are used in turn.
func (m *model) newFlag(ctx context.Context) flag {
	v := m.value()
	if m.dice.IntN(3) == 0 {
		a := oneOf(m.dice, m.regions...) + regionSize + 8*message.Addr(m.flags.Add(1)%256)
		return flag{func(ctx context.Context, h *client.Heap) error {
			_, err := h.WriteAt(ctx, encodeWord(v), a)
			return err
		}, func(ctx context.Context, h *client.Heap) (bool, error) {
			b := make([]byte, 8)
			err := h.ReadAt(ctx, b, a)
			return decodeWord(b) == v, err
		}}
	}
	prefix, scan := fmt.Sprint(v, "."), m.dice.IntN(3) > 0
	key := prefix + oneOf(m.dice, "", "3x", "x", "x")                      // before, between or after its neighbors
	_ = m.putNeighbors(ctx, prefix, oneOf(m.dice, 0, 6, 6), m.cfg.Timeout) // the answers are the same without them
	return flag{func(ctx context.Context, h *client.Heap) error {
		_, err := h.TablePutTTL(ctx, m.object, key, decimal(v), client.AnyVersion, longTTL)
		return err
	}, func(ctx context.Context, h *client.Heap) (bool, error) {
		if scan {
			rows, err := allRows(ctx, h, m.object, client.TableQuery{Prefix: prefix})
			return slices.ContainsFunc(rows, func(x client.TableRow) bool { return x.Key == key }), err
		}
		if _, err := h.TableGet(ctx, m.object, key); message.CodeOf(err) != message.Missing {
			return true, err
		}
		return false, nil
	}}
}

// writeSkew has two clients each set a flag and read that of the other. In any serial order, one of them finds it set. The second
// client begins while the first one slowly commits, or just before.
func (m *model) writeSkew() {
	ctx, cancel := context.WithTimeout(m.serving, m.cfg.Timeout)
	defer cancel()
	flags, saw := [2]flag{m.newFlag(ctx), m.newFlag(ctx)}, [2]bool{}
	turn := func(ctx context.Context, h *client.Heap, i int) (err error) {
		if err = flags[i].set(ctx, h); err == nil {
			saw[i], err = flags[1-i].isSet(ctx, h)
		}
		return err
	}
	committing, first := make(chan struct{}), make(chan error, 1)
	signal, delay := sync.OnceFunc(func() { close(committing) }), oneOf(m.dice, 0, 2*longestPause)
	m.servers.Go(func() {
		defer signal()
		first <- m.slow.Atomically(ctx, func(tx *client.Tx) error {
			err := turn(tx, m.slow, 0)
			signal()
			wait.Sleep(ctx, delay)
			return err
		})
	})
	<-committing
	wait.Sleep(ctx, time.Duration(m.dice.Int64N(int64(longestPause))))
	var second error
	if m.dice.IntN(3) == 0 {
		second = m.producer.Atomically(ctx, func(tx *client.Tx) error { return turn(tx, m.producer, 1) })
	} else {
		second = turn(ctx, m.producer, 1)
	}
	err := cmp.Or(<-first, second)
	m.scenario.expect(err != nil || saw[0] || saw[1], "write skew: a transaction and another client each missed the write of the other")
}
