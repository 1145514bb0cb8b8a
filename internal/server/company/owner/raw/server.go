package raw

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// maxInFlight limits the number of concurrent operations. Further requests get Busy.
const maxInFlight = 4096

// ServerConfig configures a replica that runs in its own process.
type ServerConfig struct {
	Config
	Index  int      // this replica's index in Raft, from 0
	Raft   []string // the Raft addresses of all replicas
	Listen string   // the address at which this replica serves clients
}

// Serve runs one replica and serves clients until ctx ends. A request's Company field selects the group, numbered from 0. WRITE
// makes one proposal, READ makes one linearizable read, and WHOISLEADER returns the index of the group's leader in Value. If
// there are several groups, each replica acquires the leadership of its share of them once, at startup.
func Serve(ctx context.Context, cfg ServerConfig) error {
	if cfg.Index < 0 || cfg.Index >= len(cfg.Raft) {
		return message.Errorf(message.InvalidArgument,
			"replica %d does not exist: there are %d, numbered from 0", cfg.Index, len(cfg.Raft))
	}

	l, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return fmt.Errorf("listen for clients of raw Dragonboat: %w", err)
	}
	nh, err := startReplica(cfg.Dir, cfg.Index, cfg.Raft, cfg.Config)
	if err != nil {
		_ = l.Close()
		return err
	}

	s := &server{host: nh, groups: cfg.groups(), slots: make(chan struct{}, maxInFlight)}
	t, err := transport.New(transport.Config{
		Self:        message.NodeID(cfg.Index),
		Cluster:     1, // the transport needs these two, but any values will do
		Incarnation: 1,
		Listener:    l,
		Handle:      s.handle,
	})
	if err != nil {
		_ = l.Close()
		nh.Close()
		return err
	}

	if cfg.groups() > 1 { // a single group keeps its elected leader, which clients may have found already
		for g := cfg.Index; g < cfg.groups(); g += len(cfg.Raft) {
			s.acquireLeadership(ctx, g, uint64(cfg.Index+1)) // replica IDs start at 1
		}
	}

	<-ctx.Done()
	err = t.Close()
	s.running.Wait()
	nh.Close()
	return err
}

type server struct {
	host    *dragonboat.NodeHost
	groups  int
	slots   chan struct{} // a semaphore for the operations in progress
	running sync.WaitGroup
}

// transferRetryInterval is the time between two requests for a leadership transfer.
const transferRetryInterval = 100 * time.Millisecond

// acquireLeadership requests leadership transfers until replica, the local one, leads the group or ctx ends.
func (s *server) acquireLeadership(ctx context.Context, group int, replica uint64) {
	for ctx.Err() == nil {
		id, _, ok, err := s.host.GetLeaderID(uint64(firstShard + group))
		if err == nil && ok && id == replica {
			return
		}
		if ok {
			_ = s.host.RequestLeaderTransfer(uint64(firstShard+group), replica) // may fail silently; the loop retries
		}
		select {
		case <-time.After(transferRetryInterval):
		case <-ctx.Done():
		}
	}
}

// handle serves one request of a client. A write or a read runs in a goroutine of its own.
func (s *server) handle(ctx context.Context, _ transport.Peer, m *message.Message, reply func(*message.Message)) {
	group := int(m.Company)
	if group >= s.groups {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("no such group: there are %d, numbered from 0", s.groups)))
		return
	}

	var do func(context.Context) error
	switch m.Op {
	case message.WHOISLEADER:
		reply(s.leaderReply(m, group))
		return
	case message.WRITE:
		p := bytes.Clone(m.Data) // the Raft log retains the data after the request has ended
		do = func(ctx context.Context) error { return propose(ctx, s.host, group, p) }
	case message.READ:
		do = func(ctx context.Context) error { return linearizableRead(ctx, s.host, group) }
	default:
		reply(m.Answer(message.Unsupported, m.Op.String()+" is not supported by raw Dragonboat"))
		return
	}

	select {
	case s.slots <- struct{}{}:
	default:
		reply(m.Answer(message.Busy, "too many operations are in progress"))
		return
	}

	s.running.Go(func() {
		defer func() { <-s.slots }()
		ctx, cancel := context.WithTimeout(ctx, opTimeout)
		defer cancel()
		if err := do(ctx); err != nil {
			reply(m.Answer(message.Unavailable, err.Error()))
			return
		}
		reply(m.Answer(message.Done, ""))
	})
}

func (s *server) leaderReply(m *message.Message, group int) *message.Message {
	id, _, ok, err := s.host.GetLeaderID(uint64(firstShard + group))
	if err != nil || !ok {
		return m.Answer(message.Unavailable, "this replica knows of no leader")
	}
	a := m.Answer(message.Done, "")
	a.Value = id - 1 // replica IDs start at 1, and indexes at 0
	return a
}
