package matrix

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/workload"
	"dmalloc/message"
)

// This file checks reads and writes that take several messages: a write is all or nothing, and a read returns one state or fails.
// They are too expensive for a workload, which would send them in every run.

const (
	// turns is how many requests each contending client sends.
	turns = 4
	// lateWrites is how long a write may still take effect after its client has given up, in a cluster without faults.
	lateWrites = 3 * time.Second
)

// largeTransfers has clients contend for ranges of 1 to 4 MiB, and kills nodes during one of those contests. The last range is read
// together with its surroundings, because reads have no limit.
func largeTransfers(r *run) {
	const margin = message.MaxData
	endFill := r.load.MayFill() // in a small heap, the block fills a company
	defer endFill()
	var block message.Allocation
	r.await("allocate for large transfers", func(ctx context.Context) (err error) {
		block, err = r.admin.Malloc(ctx, message.MaxAtomic+2*margin)
		return err
	})
	defer r.free(block.Address)

	at := block.Address + margin + message.Addr(r.dice.IntN(message.PageSize))
	between := message.MaxData + 1 + r.dice.IntN(message.MaxAtomic-message.MaxData)
	r.contend(extent{at, message.MaxData + 1}, 0, func() { r.pass(election) })
	r.contend(extent{at, between}, 0, func() { outage(kill)(r) })
	r.awaitHealth()
	r.contend(extent{at, message.MaxAtomic}, margin-message.PageSize, func() { r.pass(election) })
}

// extent is a range of the heap.
type extent struct {
	at   message.Addr
	size int
}

// contest is a range that several clients write and read at once. Each write has its own number, and determines every byte.
type contest struct {
	written extent
	read    extent // written, and a margin of zeros on both sides
	clock   *history.Recorder
	web     *http.Client
	urls    []string

	mu  sync.Mutex // guards ops
	ops []history.Op
}

// contend has Go and HTTP clients write and read a range while during runs, and checks that their history is linearizable. The
// reads also cover margin bytes on both sides, which must be zero. Afterwards, it crashes writers at later and later messages.
func (r *run) contend(written extent, margin int, during func()) {
	r.note("clients contend for %d bytes at %s", written.size, written.at)
	c := &contest{
		written: written,
		read:    extent{written.at - message.Addr(margin), written.size + 2*margin},
		clock:   history.NewRecorder(r.load.Now, 0),
		web:     r.HTTPClient(),
		urls:    urlsOf(r.Cluster),
	}
	r.await("write the whole range", func(ctx context.Context) error { return c.write(ctx, goTransfers{r.admin.Heap}) })

	r.race(c, during)
	r.await("read the range", func(ctx context.Context) error { return c.observe(ctx, httpTransfers{contest: c}) })
	r.sweep("write the range", func(ctx context.Context, conn *client.Conn) error {
		err := c.write(ctx, goTransfers{conn.Heap})
		check, cancel := context.WithTimeout(r.ctx, patience/6) // ctx has ended if the client has crashed
		defer cancel()
		_ = c.observe(check, goTransfers{r.admin.Heap}) // before the next write hides what this one has left
		return err
	})
	r.await("read the range", func(ctx context.Context) error { return c.observe(ctx, goTransfers{r.admin.Heap}) })

	if f := history.CheckObject(fmt.Sprintf("%d bytes at %s", written.size, written.at), c.ops); f != nil {
		r.fail(f.Check, "%s: %s", f.Key, f.Text)
	}
	// A write that was given up may still arrive, and must not meet the next user of the range.
	r.calm()
	time.Sleep(lateWrites)
}

// race runs the contending clients, and during. Their requests may fail, and the history records what that means.
func (r *run) race(c *contest, during func()) {
	slow := func() goTransfers { // it pauses at its messages, so that other requests come between them
		conn := r.Dial(r.running()[0])
		conn.SetTrace(func(e client.Event) {
			if e.Message != nil {
				time.Sleep(rand.N(20 * time.Millisecond))
			}
		})
		return goTransfers{conn.Heap}
	}
	var clients sync.WaitGroup
	defer clients.Wait()
	start := func(request func(context.Context, transfers) error, via transfers) {
		clients.Go(func() {
			for range turns {
				time.Sleep(rand.N(100 * time.Millisecond))
				ctx, cancel := context.WithTimeout(r.ctx, patience/6)
				_ = request(ctx, via)
				cancel()
			}
		})
	}

	start(c.write, slow())
	start(c.write, httpTransfers{contest: c})
	start(c.writeDamaged, httpTransfers{contest: c, damages: true})
	start(c.observe, slow())
	start(c.observe, slow())
	start(c.observe, httpTransfers{contest: c})
	time.Sleep(r.between(0, 200*time.Millisecond)) // so that a fault meets requests in flight
	during()
}

// content returns the bytes of the write with the given number. They begin with that number, and do not repeat.
func (c *contest) content(number uint64) []byte {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], number)
	b := make([]byte, c.written.size)
	_, _ = rand.NewChaCha8(seed).Read(b) // it cannot fail
	binary.LittleEndian.PutUint64(b, number)
	return b
}

// write writes a new content, and records that.
func (c *contest) write(ctx context.Context, via transfers) error {
	call := c.clock.Stamp()
	op := history.Op{Do: history.Write, Arg: uint64(call), Call: call, Via: via.String()}
	err := via.write(ctx, c.content(op.Arg), c.written.at)
	op.Return = c.clock.Stamp()
	if workload.DeniesEffect(err) {
		return err
	}
	if err != nil { // it may take effect at any later time, but only as a whole
		op.Return = history.Forever
		op.Unknown = true
		op.Optional = true
	}
	c.record(op)
	return err
}

// writeDamaged sends a write that is damaged on the way. It stays out of the history, because none of it may ever be read.
func (c *contest) writeDamaged(ctx context.Context, via transfers) error {
	_ = via.write(ctx, c.content(uint64(c.clock.Stamp())), c.written.at)
	return c.observe(ctx, via)
}

// observe reads the range, and records which write it has found.
func (c *contest) observe(ctx context.Context, via transfers) error {
	got := make([]byte, c.read.size)
	op := history.Op{Do: history.Read, Call: c.clock.Stamp(), Via: via.String()}
	if err := via.read(ctx, got, c.read.at); err != nil {
		return err
	}
	op.Return = c.clock.Stamp()

	margin := make([]byte, c.written.at-c.read.at)
	op.Got = binary.LittleEndian.Uint64(got[len(margin):])
	if want := slices.Concat(margin, c.content(op.Got), margin); !bytes.Equal(got, want) {
		same := 0
		for got[same] == want[same] {
			same++
		}
		op.Torn = fmt.Sprintf("%d, but only for %d bytes", op.Got, same-len(margin))
	}
	c.record(op)
	return nil
}

func (c *contest) record(op history.Op) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ops = append(c.ops, op)
}

// transfers is a way to read and write the heap.
type transfers interface {
	fmt.Stringer
	read(ctx context.Context, p []byte, at message.Addr) error
	write(ctx context.Context, p []byte, at message.Addr) error
}

type goTransfers struct{ heap *client.Heap }

func (goTransfers) String() string { return "Go" }

func (g goTransfers) read(ctx context.Context, p []byte, at message.Addr) error {
	return g.heap.ReadAt(ctx, p, at)
}

func (g goTransfers) write(ctx context.Context, p []byte, at message.Addr) error {
	_, err := g.heap.WriteAt(ctx, p, at)
	return err
}

// httpTransfers sends each request to a random node.
type httpTransfers struct {
	contest *contest
	damages bool // the first byte of each body changes after its digest was computed
}

func (httpTransfers) String() string { return "HTTP" }

func (h httpTransfers) read(ctx context.Context, p []byte, at message.Addr) error {
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("%s?size=%d", h.url(at), len(p)), nil)
	if err != nil {
		return err
	}
	return h.send(q, p)
}

func (h httpTransfers) write(ctx context.Context, p []byte, at message.Addr) error {
	digest := sha256.Sum256(p)
	if h.damages {
		p = slices.Clone(p)
		p[0]++
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodPut, h.url(at), bytes.NewReader(p))
	if err != nil {
		return err
	}
	q.Header.Set("Content-Digest", "sha-256=:"+base64.StdEncoding.EncodeToString(digest[:])+":")
	return h.send(q, nil)
}

func (h httpTransfers) url(at message.Addr) string {
	urls := h.contest.urls
	return fmt.Sprintf("%s/v1/memory/%s", urls[rand.IntN(len(urls))], at)
}

// send sends a request, and fills body with the beginning of a successful response.
func (h httpTransfers) send(q *http.Request, body []byte) error {
	a, err := h.contest.web.Do(q)
	if err != nil {
		return message.Errorf(message.Unavailable, "%v", err)
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(a.Body) // a part of the explanation is better than none
		return message.Errorf(message.Unavailable, "%s: %s", a.Status, text)
	}
	_, err = io.ReadFull(a.Body, body)
	return err
}
