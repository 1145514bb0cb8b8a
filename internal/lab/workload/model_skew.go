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

// This file tests for write skew, the anomaly in which two transactions each read what the other writes, and both miss the
// other's write. Serializable transactions must not allow it.

// flag is a word or a key that is set once.
type flag struct {
	set   func(context.Context, *client.Heap) error
	isSet func(context.Context, *client.Heap) (bool, error)
}

// newFlag returns a flag in a random company.
func (m *model) newFlag(ctx context.Context) flag {
	v := m.value()
	if m.rng.IntN(3) == 0 {
		return m.wordFlag(v)
	}
	return m.keyFlag(ctx, v)
}

// wordFlag returns a flag that is set by writing v to a word. The words are in the models' pages, in a part that no model's own
// memory overlaps, and are used in rotation.
func (m *model) wordFlag(v uint64) flag {
	a := oneOf(m.rng, m.regions...) + regionSize + 8*message.Addr(m.flags.Add(1)%256) // m.regions has the addresses of the pages
	return flag{
		set: func(ctx context.Context, h *client.Heap) error {
			_, err := h.WriteAt(ctx, encodeWord(v), a)
			return err
		},
		isSet: func(ctx context.Context, h *client.Heap) (bool, error) {
			b := make([]byte, 8)
			err := h.ReadAt(ctx, b, a)
			return decodeWord(b) == v, err
		},
	}
}

// keyFlag returns a flag that is set by creating a key, and read with either a scan or a get.
func (m *model) keyFlag(ctx context.Context, v uint64) flag {
	prefix := fmt.Sprint(v, ".")
	scan := m.rng.IntN(3) > 0
	key := prefix + oneOf(m.rng, "", "3x", "x", "x")          // before, between or after its neighbors
	neighbors := oneOf(m.rng, 0, 6, 6)                        // how many numbered keys share the prefix
	_ = m.putNeighbors(ctx, prefix, neighbors, m.cfg.Timeout) // they expire soon; the test is also valid without them

	return flag{
		set: func(ctx context.Context, h *client.Heap) error {
			_, err := h.TablePutTTL(ctx, m.object, key, decimal(v), client.AnyVersion, longTTL)
			return err
		},
		isSet: func(ctx context.Context, h *client.Heap) (bool, error) {
			if scan {
				rows, err := allRows(ctx, h, m.object, client.TableQuery{Prefix: prefix})
				return slices.ContainsFunc(rows, func(x client.TableRow) bool { return x.Key == key }), err
			}
			_, err := h.TableGet(ctx, m.object, key)
			if message.CodeOf(err) == message.Missing {
				return false, nil
			}
			return true, err
		},
	}
}

// writeSkew has two clients each set a flag and read that of the other. In any serial order, one of them finds it set. The second
// client begins while the first one slowly commits, or just before.
func (m *model) writeSkew() {
	ctx, cancel := context.WithTimeout(m.serving, m.cfg.Timeout)
	defer cancel()

	flags := [2]flag{m.newFlag(ctx), m.newFlag(ctx)}
	var saw [2]bool // whether each client found the other's flag set
	setAndRead := func(ctx context.Context, h *client.Heap, i int) (err error) {
		if err := flags[i].set(ctx, h); err != nil {
			return err
		}
		saw[i], err = flags[1-i].isSet(ctx, h)
		return err
	}

	// The first client uses a transaction. It signals when it has set and read the flags, or has failed before that.
	committing := make(chan struct{})
	first := make(chan error, 1)
	signal := sync.OnceFunc(func() { close(committing) })
	delay := oneOf(m.rng, 0, 2*longestPause)
	m.servers.Go(func() {
		defer signal()
		first <- m.slow.Atomically(ctx, func(tx *client.Tx) error {
			err := setAndRead(tx, m.slow, 0)
			signal()
			wait.Sleep(ctx, delay)
			return err
		})
	})

	// The second client uses either a transaction or plain requests.
	<-committing
	wait.Sleep(ctx, time.Duration(m.rng.Int64N(int64(longestPause))))
	var second error
	if m.rng.IntN(3) == 0 {
		second = m.producer.Atomically(ctx, func(tx *client.Tx) error { return setAndRead(tx, m.producer, 1) })
	} else {
		second = setAndRead(ctx, m.producer, 1)
	}

	err := cmp.Or(<-first, second)
	serializable := saw[0] || saw[1]
	m.scenario.expect(err != nil || serializable, "write skew: a transaction and another client each missed the write of the other")
}
