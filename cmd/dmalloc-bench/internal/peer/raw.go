package peer

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"dmalloc/internal/server/company/owner/raw"
	"dmalloc/message"
)

// Raw Dragonboat is dmalloc's Raft library without dmalloc on top. As a baseline, it shows how much of an operation's
// cost is Raft's.

// group is the interface that in-process and multi-process raw Dragonboat share.
type group interface {
	Write(ctx context.Context, p []byte) error // proposes an entry, and waits until it is applied
	Confirm(ctx context.Context) error         // does the work of a linearizable read
}

// rawConn adapts raw Dragonboat to Conn. Every change is a proposal whose content the state machine ignores.
type rawConn struct {
	group
	*keys // generates the addresses that Malloc returns
	close func() error
}

// rawGroups returns the number of Raft groups of Raw or RawGroups.
func rawGroups(peer string, replicas int) int {
	if peer == RawGroups {
		return replicas
	}
	return 1
}

// dialRaw connects to replicas that run in separate processes.
func dialRaw(ctx context.Context, o *Order, _ int) (Conn, error) {
	c, err := raw.Dial(ctx, o.Addresses, rawGroups(o.Peer, len(o.Addresses)))
	if err != nil {
		return nil, err
	}
	return &rawConn{group: c, keys: newKeys(), close: c.Close}, nil
}

// startRaw starts the replicas in this process. The single Conn calls them directly.
func startRaw(ctx context.Context, o *Order, _ int) (Conn, error) {
	if o.Connections != 1 {
		return nil, message.Errorf(message.InvalidArgument, "in-process Dragonboat requires 1 connection, not %d", o.Connections)
	}
	g, err := raw.Start(ctx, raw.Config{
		Dir:       o.Dir,
		Replicas:  o.Replicas,
		Tick:      o.Raft.Tick,
		Election:  o.Raft.Election,
		Heartbeat: o.Raft.Heartbeat,
	})
	if err != nil {
		return nil, err
	}
	closeGroup := func() error {
		g.Close()
		return nil
	}
	return &rawConn{group: g, keys: newKeys(), close: closeGroup}, nil
}

func (c *rawConn) Close() error { return c.close() }

func (c *rawConn) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	return c.take(size), c.Write(ctx, make([]byte, 16)) // the address is local; a 16-byte proposal represents the request
}

func (c *rawConn) Free(ctx context.Context, _ message.Addr) error {
	return c.Write(ctx, make([]byte, 16))
}

func (c *rawConn) ReadAt(ctx context.Context, _ []byte, _ message.Addr) error { return c.Confirm(ctx) }

func (c *rawConn) WriteAt(ctx context.Context, p []byte, _ message.Addr) (uint64, error) {
	return 0, c.Write(ctx, p)
}

// launchRaw starts one process of this program per replica.
func launchRaw(s *Server, cfg Config) error {
	groups := rawGroups(s.kind.name, cfg.Replicas)
	addresses, err := raw.FreeAddresses(2 * cfg.Replicas) // each replica needs one address for Raft and one for clients
	if err != nil {
		return err
	}
	raft, clients := addresses[:cfg.Replicas], addresses[cfg.Replicas:]

	for i := range cfg.Replicas {
		config := raw.ServerConfig{
			Index:  i,
			Raft:   raft,
			Listen: clients[i],
			Config: raw.Config{
				Dir:       filepath.Join(s.dir, fmt.Sprint(i)),
				Groups:    groups,
				Tick:      cfg.Raft.Tick,
				Election:  cfg.Raft.Election,
				Heartbeat: cfg.Raft.Heartbeat,
			},
		}
		args := slices.Concat(cfg.RawNode[1:], []string{string(message.JSON(config))})
		if err := s.run(fmt.Sprintf("raw Dragonboat %d", i), cfg.RawNode[0], args...); err != nil {
			return err
		}
	}
	s.Addresses = clients
	return nil
}
