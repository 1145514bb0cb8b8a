package client

import (
	"context"
	"sync"
	"time"

	"dmalloc/internal/transport/seeds"
	"dmalloc/message"
)

const (
	seekTimeout = 5 * time.Second
	seekPause   = 250 * time.Millisecond // between two searches
)

// seeker finds the cluster again when no node answers at its known address. It dials the addresses that were given to Dial,
// whose names may lead to other machines by now.
//
// It keeps searching until it finds a node that has finished starting. A node that is still starting may have old addresses for
// the others, and the client would not notice that for as long as this node serves its requests.
type seeker struct {
	options Options
	heap    *Heap

	ctx     context.Context // ends with the Conn
	cancel  context.CancelFunc
	mu      sync.Mutex
	running bool
	task    sync.WaitGroup
}

func newSeeker(c *Conn) *seeker {
	s := &seeker{options: c.options, heap: c.Heap}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// start begins a search unless one is running. It does not wait, so that the caller keeps retrying the known addresses.
func (s *seeker) start() {
	if s == nil { // a Conn that Dial did not make has no seeker
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running || s.ctx.Err() != nil {
		return
	}
	s.running = true
	s.task.Go(s.run)
}

// run repeats the search for as long as it finds only nodes that are still starting.
func (s *seeker) run() {
	for again := true; again && s.ctx.Err() == nil; {
		again = s.search()
		select {
		case <-time.After(seekPause):
		case <-s.ctx.Done():
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = false
}

// search takes the directory of the first node that answers, and reports whether that node was still starting.
func (s *seeker) search() (stillStarting bool) {
	ctx, cancel := context.WithTimeout(s.ctx, seekTimeout)
	defer cancel()
	cluster := s.heap.RPC.Directory().Settings.Cluster
	c, err := seeds.First(ctx, s.options.seeds, func(ctx context.Context, address string) (*Conn, error) {
		c, err := dialOne(ctx, address, s.options)
		if err == nil && c.RPC.Directory().Settings.Cluster != cluster {
			_ = c.Close()
			return nil, message.Errorf(message.Unavailable, "the node at %s belongs to another cluster", address)
		}
		return c, err
	})
	if err == nil { // otherwise the next request that finds no node starts another search
		s.heap.RPC.SetDirectory(c.RPC.Directory())
		_ = c.Close()
	}
	return err == nil && c.nodeStarting
}

func (s *seeker) close() {
	if s == nil {
		return
	}
	s.mu.Lock() // so that start cannot add a task after the Wait below has begun
	s.cancel()
	s.mu.Unlock()
	s.task.Wait()
}
