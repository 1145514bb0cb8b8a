//go:build long

package e2e

import (
	"context"
	le "encoding/binary"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// Clients read, write, swap and add while leaders are killed, frozen, transferred and healed. The history must be linearizable, and no
// operation may be applied twice.
func TestLinearizable(t *testing.T) {
	t.Parallel()
	linearizable(t, [][2]string{{"kill 0", "revive 0"}, {"pause 1", "resume 1"}, {"lead 1 2", "lead 2 0"}, {"kill 1", "revive 1"}, {"pause 0", "resume 0"}, {"kill 2", "revive 2"}},
		func(*rand.Rand, *client.Heap, message.Addr) bool { return false })
}

// linearizable runs clients on three nodes on the same words during faults, each paired with the command that ends it. Before each
// operation, lease may act on the word instead, and reports whether it did.
func linearizable(t *testing.T, faults [][2]string, lease func(rng *rand.Rand, c *client.Heap, a message.Addr) bool) {
	t.Helper()
	l := start(t, "-n", "3")
	const keys = 6
	var base [keys]message.Addr
	for i := range base {
		a := l.do("m 64")
		if !a.OK {
			t.Fatal(a.Error)
		}
		base[i], _ = message.ParseAddr(a.Address)
	}
	nodes := l.do("nodes").Nodes
	var (
		mu    sync.Mutex
		ops   []history.Op
		stop  atomic.Bool
		wg    sync.WaitGroup
		begin = time.Now()
		done  atomic.Int64
	)
	worker := func(n int) {
		c, err := client.Dial(t.Context(), nodes[n%3].Address)
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		rng := rand.New(rand.NewPCG(7, uint64(n)))
		for i := 0; !stop.Load(); i++ {
			key := rng.IntN(keys)
			if lease(rng, c.Heap, base[key]) {
				continue
			}
			o, ok := call(t.Context(), c.Heap, wordOp(n, key, base[key], wordActions[rng.IntN(len(wordActions))], history.MakeValue(n, uint32(i))), begin)
			if !ok {
				continue // it told nothing
			}
			mu.Lock()
			ops = append(ops, o)
			mu.Unlock()
			done.Add(1)
		}
	}
	for n := range 6 {
		wg.Go(func() { worker(n) })
	}
	l.underFaults(faults, &done)
	stop.Store(true)
	wg.Wait()
	judge(t, ops)
}

// underFaults injects and ends each fault in turn, waiting for the clients to make progress before each step.
func (l *live) underFaults(faults [][2]string, done *atomic.Int64) {
	progress := func(n int64) {
		for target, deadline := done.Load()+n, time.Now().Add(30*time.Second); done.Load() < target && time.Now().Before(deadline); {
			time.Sleep(time.Millisecond)
		}
	}
	for i, fault := range faults {
		progress(150)
		for _, line := range fault {
			if a := l.do("%s", line); !a.OK {
				l.t.Errorf("round %d: %s: %+v", i, line, a.Error)
			}
			progress(100)
		}
	}
}

// wordActions is the mix of operations on a word.
var wordActions = []history.Action{history.Read, history.Read, history.Write, history.Swap, history.Add}

// wordOp describes an operation of client n on the 8-byte word number key, which is at address a.
func wordOp(n, key int, a message.Addr, do history.Action, value uint64) history.Op {
	return history.Op{Client: n, Key: history.Key{Space: history.Cells, ID: uint64(key)}, Addr: a, Do: do, Arg: value}
}

// call performs an operation and fills in its result. A change that failed has an unknown outcome. After a failed read, ok is false.
func call(ctx context.Context, c *client.Heap, o history.Op, begin time.Time) (_ history.Op, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	var err error
	buf := make([]byte, 8)
	o.Call = time.Since(begin).Nanoseconds()
	switch o.Do {
	case history.Read:
		err = c.ReadAt(ctx, buf, o.Addr)
		o.Got = le.LittleEndian.Uint64(buf)
	case history.Write:
		le.LittleEndian.PutUint64(buf, o.Arg)
		_, err = c.WriteAt(ctx, buf, o.Addr)
	case history.Add:
		o.Arg = 2
		o.Got, err = c.FetchAdd(ctx, o.Addr, o.Arg)
	case history.Swap:
		if err = c.ReadAt(ctx, buf, o.Addr); err != nil {
			return o, false
		}
		o.Old, o.Call = le.LittleEndian.Uint64(buf), time.Since(begin).Nanoseconds()
		o.Got, o.Swapped, err = c.CompareAndSwap(ctx, o.Addr, o.Old, o.Arg)
	}
	o.Return = time.Since(begin).Nanoseconds()
	if err != nil {
		o.Unknown, o.Return, o.Got, o.Swapped = true, history.Forever, 0, false
	}
	return o, err == nil || o.Do != history.Read
}

// judge fails the test unless the history is shown to be linearizable.
func judge(t *testing.T, ops []history.Op) {
	t.Helper()
	unknown := 0
	for _, o := range ops {
		if o.Unknown {
			unknown++
		}
		if o.Swapped && o.Got != o.Old {
			t.Errorf("%s, but it reported the previous value %s", o.Line(), history.FormatValue(o.Got))
		}
	}
	t.Logf("%d operations, %d of them of unknown outcome", len(ops), unknown)
	if err := history.Linearizable(ops, time.Minute); err != nil {
		t.Error(err)
	}
}
