//go:build linux

package mapd

import (
	"context"
	"net"
	"os"
	"time"

	"dmalloc/client/mapped"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/programs/mapd/swap"
	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

// This file connects the worker to two packages that page the private heaps of programs. Package swap evicts the pages of this
// node's programs to other nodes, and package stash stores the pages that other nodes evict. The exported methods implement
// swap.Host and stash.ServerHost, where they are documented.

const (
	pressureInterval = 200 * time.Millisecond
	minFreeShare     = 0.10 // with a smaller share of its memory free, this node accepts no pages from others
)

func (w *worker) Leaving() bool                      { return w.leaving.Load() }
func (w *worker) Full() bool                         { return w.full.Load() || w.leaving.Load() }
func (w *worker) Lag(n message.NodeID) time.Duration { return lag(w.fault(n)) }

func (w *worker) HandingOver(n message.NodeID) bool { return w.handingOver.Load() && n != w.self.Node }

func (w *worker) DialStash(n message.NodeID, address string) (net.Conn, uint64, error) {
	const forStash = true
	return w.dial(n, address, forStash)
}

func (w *worker) KeepSwap(k swap.Kind, id uint64, record any, fds ...int) {
	w.keep(keptSwap+uint32(k), id, record, fds...)
}

// KeepStash saves the file with a node's pages in the supervisor, or removes it there if f is negative.
func (w *worker) KeepStash(n message.NodeID, session uint64, f memfile.File) {
	if f < 0 {
		w.keep(keptStash, uint64(n), nil)
	} else {
		w.keep(keptStash, uint64(n), session, int(f))
	}
}

// Locate starts a node's mapd if necessary, and returns the address at which it listens.
func (w *worker) Locate(ctx context.Context, n message.NodeID) (string, error) {
	if n == w.self.Node {
		return w.self.Listens, nil
	}
	h, err := w.cluster.client(ctx)
	if err != nil {
		return "", err
	}
	const start = true
	r, err := mapped.Mapd(ctx, h.MapClient, n, start, 0) // 0: no statistics of a particular page
	return r.Listens, err
}

// Others returns the cluster's other nodes: far ones are on other machines, and near ones are on this machine.
func (w *worker) Others(ctx context.Context, refresh bool) (far, near []message.Node) {
	if h, err := w.cluster.client(ctx); err == nil && refresh {
		_, _ = h.RPC.Decided(ctx) // updates w.cluster.dir; if it fails, the caller tries again later
	}

	d := w.cluster.dir.Load()
	if d == nil || d.Node(w.self.Node) == nil {
		return nil, nil
	}
	for _, n := range d.Nodes {
		switch {
		case n.Gone || n.ID == w.self.Node:
		case n.Host == d.Node(w.self.Node).Host:
			near = append(near, n)
		default:
			far = append(far, n)
		}
	}
	return far, near
}

// watchMemoryPressure frees memory whenever it is scarce, and publishes the state of paged-out pages, for as long as the
// worker runs.
func (w *worker) watchMemoryPressure() {
	root := os.DirFS("/")
	pid := uint64(os.Getpid())
	var published message.PagingStatus
	var publishedAt string // the socket beside which it was published; that may change when a restarted node adopts mapd
	for range time.Tick(pressureInterval) {
		spare := swap.Spare(root, pid, minFreeShare)             // free bytes beyond minFreeShare; negative in a shortage
		status := message.PagingStatus{Copies: w.heaps.Copies()} // the bytes of paged-out pages, indexed by their number of copies
		status.NoRoom = int64(status.Copies[1]) > max(spare, 0)  // the pages that have only one copy would not fit back here

		socket := w.config.Load().Socket
		if publishedAt != socket || published != status {
			if err := ctlsock.SetPaging(socket, status); err == nil {
				published = status
				publishedAt = socket
			}
		}

		// Below minFreeShare, refuse the pages of other nodes. Below the even lower ShortShare, also drop the shared pages.
		w.full.Store(spare < 0)
		if w.full.Load() && swap.Spare(root, pid, swap.ShortShare) < 0 {
			for _, m := range w.all() {
				m.do(m.shed)
			}
		}
		w.heaps.Relieve() // updates the limits of the private heaps
		w.stash.Expire()  // drops the pages of nodes that have long been silent
	}
}

// shed saves this node's shared pages to the log and drops them, at most once per idleTime. Programs refetch what they use.
func (m *memory) shed() {
	if m.Sparse {
		m.relieveMachine()
		return
	}
	if !m.flushing && time.Since(m.shedAt) >= idleTime {
		m.flushing = true
		m.flush(&flush{n: m.count(), drop: true, then: func(error) {
			m.flushing = false
			m.shedAt = time.Now()
		}})
	}
}
