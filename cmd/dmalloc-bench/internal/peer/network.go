package peer

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/cmd/dmalloc-bench/internal/delay"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/server/company/owner/raw"
	"dmalloc/message"
)

// applyConditions prepares a server to run with added network and disk delays, and with mutual TLS. It does nothing unless
// Config.Conditions is set.
func (s *Server) applyConditions() (err error) {
	if s.cfg.Conditions == (delay.Conditions{}) {
		return nil
	}
	s.Delays, err = delay.New(s.cfg.Conditions)
	if err != nil {
		return &Missing{Why: err.Error()}
	}
	s.Measured, err = s.Delays.Measure(s.dir)
	if err != nil {
		return fmt.Errorf("measure the delays: %w", err)
	}

	s.certs = filepath.Join(s.dir, "certs")
	return certs.Make(s.certs, nil, s.cfg.Replicas)
}

// advertise returns the addresses at which the members reach each other's listeners. With delays, those belong to new proxies.
func (s *Server) advertise(listeners []string) ([]string, error) {
	if s.Delays == nil {
		return listeners, nil
	}
	return bench.Collect(1, len(listeners), func(i int) (string, error) { return s.Delays.Proxy(listeners[i]) })
}

// Beside changes an order so that its clients run next to a member: they reach that member without delay, and the others with
// the same delay as the member does.
func (s *Server) Beside(member int, o Order) Order {
	o.Addresses = s.Addresses[member : member+1]
	o.Certs = s.certs
	if s.listeners != nil { // dmalloc, whose Addresses are proxies; clients reach etcd without one anyway
		o.Direct = s.listeners[member]
	}
	return o
}

// Leader returns the member that leads etcd, or the dmalloc company that takes new tables.
func (s *Server) Leader(ctx context.Context) (int, error) {
	if s.kind.name == Etcd {
		return s.etcdLeader(ctx)
	}
	order := s.Beside(0, Order{})
	c, err := dialHeap(ctx, &order, 0)
	if err != nil {
		return 0, err
	}
	defer c.Close()

	heap := c.(*client.Conn).Heap
	id, err := bench.Leader(ctx, heap, message.CompanyID(1).Base()) // company 1 is the first with a heap, and is filled first
	if err != nil {
		return 0, err
	}
	d, err := heap.Directory(ctx)
	if err != nil {
		return 0, err
	}
	return slices.Index(s.Addresses, d.Nodes[id].Address), nil
}

// launchNodes starts dmalloc as an operator would, with `dmalloc node` and its default settings.
func launchNodes(s *Server, cfg Config) error {
	ports, err := raw.FreeAddresses(2 * cfg.Replicas) // a message port and an HTTP port for each node
	if err != nil {
		return err
	}
	s.listeners = ports[:cfg.Replicas]
	s.Addresses, err = s.advertise(s.listeners)
	if err != nil {
		return err
	}

	for i, http := range ports[cfg.Replicas:] {
		err := s.run(fmt.Sprint("node ", i), cfg.Dmalloc, "node",
			"--peers", strings.Join(s.Addresses, ","),
			"--listen", s.listeners[i],
			"--advertise", s.Addresses[i],
			"--http", http,
			"--certs", s.certs,
			"--replicas", fmt.Sprint(cfg.Replicas),
			"--data", filepath.Join(s.dir, fmt.Sprint(i)))
		if err != nil {
			return err
		}
	}
	return nil
}

func readyNodes(ctx context.Context, s *Server) error {
	_, err := s.Leader(ctx)
	return err
}
