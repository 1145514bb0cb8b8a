package peer

import (
	"bufio"
	"bytes"
	"context"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/lab/bench"
	"dmalloc/message"
)

// Crowd is the fan-out workload: InFlight watchers, all connected to one member, watch the same object.
const Crowd = "crowd"

const (
	joinAtOnce  = 64  // watchers that connect at the same time
	streamsEach = 100 // gRPC streams per connection
)

// newFanOutTarget returns a watchTarget whose watchers all connect to one member.
func newFanOutTarget(ctx context.Context, o *Order, conns []Conn) (s watchTarget, release func(), err error) {
	// Create the object to watch. The watchers below open their own connections, so the second one here is not used.
	s, release, err = newWatchTarget(ctx, Event, []Conn{conns[0], conns[0]})
	if err != nil {
		return nil, nil, err
	}

	if t, ok := s.(*documentTarget); ok { // dmalloc; otherwise the peer is etcd
		d, err := t.writer.Directory(ctx)
		if err != nil {
			release()
			return nil, nil, err
		}
		return &httpFanOut{documentTarget: *t, address: d.Present()[0].HTTP}, release, nil
	}

	connections := o.InFlight/streamsEach + 1
	shared, err := bench.Collect(1, connections, func(int) (*etcdConn, error) {
		return dialMember(ctx, o.Addresses[0], o.Certs)
	})
	if err != nil {
		closeAll(shared)
		return nil, nil, err
	}
	return &etcdFanOut{etcdTarget: *s.(*etcdTarget), shared: shared}, func() { closeAll(shared) }, nil
}

// etcdFanOut gives each watcher its own gRPC stream. The streams share connections.
type etcdFanOut struct {
	etcdTarget
	shared []*etcdConn
	next   atomic.Int64
}

func (s *etcdFanOut) watch(ctx context.Context, notify func(rev uint64)) error {
	c := s.shared[int(s.next.Add(1))%len(s.shared)] // round robin
	target := &etcdTarget{watcher: c, at: s.at}
	return target.watch(ctx, notify)
}

// httpFanOut has watchers that read server-sent events, as browsers do.
type httpFanOut struct {
	documentTarget
	address string
}

func (s *httpFanOut) watch(ctx context.Context, notify func(rev uint64)) error {
	url := "http://" + s.address + "/v1/documents/" + s.name + "/watch"
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	t := &http.Transport{
		DialContext:        (&net.Dialer{}).DialContext,
		DisableKeepAlives:  true,
		DisableCompression: true,
		ReadBufferSize:     1 << 10,
		WriteBufferSize:    1 << 10,
	}
	reply, err := t.RoundTrip(r)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return message.Errorf(message.Unavailable, "the node returned %s", reply.Status)
	}

	// Extract the revision from each event without decoding its JSON.
	lines := bufio.NewScanner(reply.Body)
	for lines.Scan() {
		if _, after, ok := bytes.Cut(lines.Bytes(), []byte(`"rev":"`)); ok {
			digits, _, _ := bytes.Cut(after, []byte(`"`))
			rev, err := strconv.ParseUint(string(digits), 10, 64)
			if err != nil {
				return err
			}
			notify(rev)
		}
	}
	return ctx.Err()
}

// fanOut makes sequential changes, and measures the time until the last watcher is notified of each.
func fanOut(ctx context.Context, o *Order, conns []Conn) (r Result, err error) {
	s, release, err := newFanOutTarget(ctx, o, conns)
	if err != nil {
		return r, err
	}
	defer release()

	if _, err := s.change(ctx, 0); err != nil {
		return r, err
	}

	// Start the watchers, and wait until each has seen the first revision.
	// Each has its own notifications, which record when each revision arrived.
	all := make([]*notifications, o.InFlight)
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	_ = bench.ForEach(joinAtOnce, len(all), func(i int) error { // it fails only when ctx has ended
		all[i] = &notifications{signal: make(chan struct{}, 1)}
		watching.Go(func() {
			if err := s.watch(ctx, all[i].record); err != nil {
				cancel(err) // the first error becomes the cause
			}
		})
		_, err := all[i].await(ctx, 1)
		return err
	})

	// Make one change at a time, and wait until every watcher has been notified of it.
	var took []time.Duration
	until := time.Now().Add(o.Length)
	for n := 1; ctx.Err() == nil && time.Now().Before(until); n++ {
		begun := time.Now()
		rev, err := s.change(ctx, n)
		if err != nil {
			return r, err
		}
		var slowest time.Duration
		for _, h := range all {
			at, err := h.await(ctx, rev)
			if err != nil {
				return r, context.Cause(ctx)
			}
			slowest = max(slowest, at.Sub(begun))
		}
		took = append(took, slowest)
	}
	if len(took) == 0 {
		return r, context.Cause(ctx)
	}
	return ResultOf(bench.Sum(o.Work, took, 0, 0, o.Length), ""), nil
}
