//go:build long

package e2e

import (
	"context"
	encoding "encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// clientLoad keeps a cluster busy while a test restarts its nodes. Every failed request fails the test. One Go client for
// each node records a history for the drill's checker. Transactions and HTTP requests count up words, which must in the
// end equal the number of acknowledgements.
type clientLoad struct {
	t        *testing.T
	recorder *history.Recorder
	conns    []*client.Conn
	cells    fixture.Counters // one in each of three companies
	counters fixture.Counters // transactions add to the first two, and HTTP requests to the third

	transactions, posts atomic.Uint64 // acknowledged
	mallocs             atomic.Uint64
	rounds              []atomic.Uint64

	mu  sync.Mutex // held during an HTTP request
	url string

	stop    context.CancelFunc
	workers sync.WaitGroup
}

// requestLimit only ends a request that hangs.
const requestLimit = time.Minute

// startLoad connects one client to each message address, and sends HTTP requests to url.
func startLoad(t *testing.T, addresses []string, url string) *clientLoad {
	begin := time.Now()
	l := &clientLoad{t: t, url: url, rounds: make([]atomic.Uint64, len(addresses)+1),
		recorder: history.NewRecorder(func() time.Duration { return time.Since(begin) }, 1<<22)}
	setup := within(t, requestLimit)
	for _, address := range addresses {
		c, err := client.DialWith(setup, address, client.Options{Spread: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		l.conns = append(l.conns, c)
	}
	l.cells, l.counters = fixture.NewCounters(setup, t, l.conns[0].Heap), fixture.NewCounters(setup, t, l.conns[0].Heap)

	var running context.Context
	running, l.stop = context.WithCancel(context.Background())
	t.Cleanup(func() { l.stop(); l.workers.Wait() })
	repeat := func(worker int, round func(context.Context) error) {
		l.workers.Go(func() {
			for running.Err() == nil {
				ctx, cancel := context.WithTimeout(t.Context(), requestLimit)
				err := round(ctx)
				if cancel(); err != nil && t.Context().Err() == nil {
					t.Errorf("client %d, after %v: %v", worker, time.Since(begin), err)
					l.stop()
				}
				l.rounds[worker].Add(1)
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	for i, c := range l.conns {
		log := l.recorder.Log()
		repeat(i, func(ctx context.Context) error { return l.round(ctx, c.Heap, log) })
	}
	repeat(len(l.conns), l.post)
	return l
}

// call runs and records one request.
func (l *clientLoad) call(ctx context.Context, h *client.Heap, log *history.Log, o history.Op) (_ history.Op, err error) {
	o, _ = log.Begin(o) // the checker reports a full recorder
	word := encoding.LittleEndian.AppendUint64(nil, o.Arg)
	register := o.Key.Space == history.Registers
	switch {
	case o.Do == history.Write && register:
		o.Tag, err = h.WriteRegister(ctx, o.Key.ID, word)
	case o.Do == history.Write:
		_, err = h.Write(ctx, word, o.Addr)
	case o.Do == history.Read && register:
		var r client.Register
		if r, err = h.ReadRegister(ctx, o.Key.ID); err == nil {
			o.Got, o.Tag = encoding.LittleEndian.Uint64(r.Value), r.Tag
		}
	case o.Do == history.Read:
		err = h.ReadAt(ctx, word, o.Addr)
		o.Got = encoding.LittleEndian.Uint64(word)
	case o.Do == history.Malloc:
		var a message.Allocation
		a, err = h.Malloc(ctx, o.Size)
		o.Addr = a.Address
	case o.Do == history.Free:
		err = h.Free(ctx, o.Addr)
	}
	if log.End(o, err); err != nil && message.CodeOf(err) != message.NotWritten {
		return o, fmt.Errorf("%v: %w", o, err)
	}
	return o, nil
}

// access is a read or a write of cell i, or of a register if there is no such cell.
func (l *clientLoad) access(do history.Action, i int, value uint64) history.Op {
	if i == len(l.cells) {
		return history.Op{Key: history.Key{Space: history.Registers, ID: 77}, Do: do, Size: 8, Arg: value}
	}
	return history.Op{Key: history.Key{Space: history.Cells, ID: uint64(i)}, Do: do, Addr: l.cells[i], Size: 8, Arg: value}
}

// round makes one request of each kind.
func (l *clientLoad) round(ctx context.Context, h *client.Heap, log *history.Log) error {
	keys := len(l.cells) + 1
	var last history.Op
	for _, o := range []history.Op{
		l.access(history.Read, rand.IntN(keys), 0),
		l.access(history.Write, rand.IntN(keys), log.Value()),
		{Key: history.Key{Space: history.Table}, Do: history.Malloc, Size: 1 + l.mallocs.Add(1)%4096}, // the checker tells blocks apart by their sizes
		{Key: history.Key{Space: history.Table}, Do: history.Free},
	} {
		if o.Do == history.Free {
			o.Addr, o.Size = last.Addr, last.Size
		}
		var err error
		if last, err = l.call(ctx, h, log, o); err != nil {
			return err
		}
	}
	err := h.Atomically(ctx, func(tx *client.Tx) error {
		if err := tx.Add(l.counters[0], 1); err != nil {
			return err
		}
		return tx.Add(l.counters[1], 1)
	})
	if err != nil {
		return fmt.Errorf("transaction: %w", err)
	}
	l.transactions.Add(1)
	return nil
}

func (l *clientLoad) post(context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	url := fmt.Sprintf("%s/v1/memory/%s/add?timeout=30s", l.url, l.counters[2])
	if status, body, err := request(l.t, "POST", url, `{"delta":1}`, "", nil); status != http.StatusOK {
		return fmt.Errorf("POST %s: %d %s %v", url, status, body, err)
	}
	l.posts.Add(1)
	return nil
}

// postTo sends further HTTP requests to another node, as a load balancer would.
func (l *clientLoad) postTo(url string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.url = url
}

// progress waits until every client has made some more requests.
func (l *clientLoad) progress(f *fleet) {
	l.t.Helper()
	for i := range l.rounds {
		goal := l.rounds[i].Load() + 5
		f.await("more requests", func() bool { return l.rounds[i].Load() >= goal || l.t.Failed() })
	}
	if l.t.Failed() {
		l.t.FailNow()
	}
}

// judge ends the load, reads everything once more, and checks the history and the counters.
func (l *clientLoad) judge() {
	l.t.Helper()
	l.stop()
	l.workers.Wait()
	ctx, h, log := within(l.t, requestLimit), l.conns[0].Heap, l.recorder.Log()
	for i := range len(l.cells) + 1 {
		if _, err := l.call(ctx, h, log, l.access(history.Read, i, 0)); err != nil {
			l.t.Fatal(err)
		}
	}
	for i, want := range []uint64{l.transactions.Load(), l.transactions.Load(), l.posts.Load()} {
		if got, err := h.FetchAdd(ctx, l.counters[i], 0); err != nil || got != want {
			l.t.Errorf("counter %d is %d after %d acknowledged additions: %v", i, got, want, err)
		}
	}
	recorded := l.recorder.History()
	for _, finding := range history.Check(history.Evidence{History: recorded}, requestLimit) {
		l.t.Error(finding, finding.Ops)
	}
	l.t.Logf("%d recorded calls, %d transactions, %d HTTP requests; longest wait for a success: %v (%s)",
		len(recorded.Ops), l.transactions.Load(), l.posts.Load(), recorded.Longest, recorded.Where)
}
