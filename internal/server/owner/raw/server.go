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

// maxInFlight is how many operations may be under way at once; beyond them Busy.
const maxInFlight = 4096

// ServerConfig is one replica in a process of its own.
type ServerConfig struct {
	Config
	Index  int      // which of Raft it is, from 0
	Raft   []string // where the replicas listen for each other
	Listen string   // and this one for clients
}

// Serve runs one replica for clients of other processes until ctx ends. What it is asked with WRITE is one proposal,
// with READ one linearizable read, in the group that the message's company numbers, from 0; WHOISLEADER tells the index of
// that group's leader in Value. Of several groups each replica takes the lead of its share once.
func Serve(ctx context.Context, cfg ServerConfig) error {
	if cfg.Index < 0 || cfg.Index >= len(cfg.Raft) {
		return message.Errorf(message.InvalidArgument, "replica %d does not exist: there are %d, numbered from 0", cfg.Index, len(cfg.Raft))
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
	t, err := transport.New(transport.Config{Self: message.NodeID(cfg.Index), Cluster: 1, Incarnation: 1, Listener: l, Handle: s.handle})
	if err != nil {
		_ = l.Close()
		nh.Close()
		return err
	}
	if cfg.groups() > 1 { // of one, whoever was elected leads: clients may have found it already
		for g := cfg.Index; g < cfg.groups(); g += len(cfg.Raft) {
			s.acquireLeadership(ctx, g, uint64(cfg.Index+1))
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
	slots   chan struct{}
	running sync.WaitGroup
}

// transferRetryInterval is after how long a replica asks again for the lead of a group.
const transferRetryInterval = 100 * time.Millisecond

// acquireLeadership waits until a replica, which is this one, leads a group, and asks for that.
func (s *server) acquireLeadership(ctx context.Context, group int, replica uint64) {
	for ctx.Err() == nil {
		id, _, ok, err := s.host.GetLeaderID(uint64(firstShard + group))
		if err == nil && ok && id == replica {
			return
		}
		if ok {
			_ = s.host.RequestLeaderTransfer(uint64(firstShard+group), replica) // Raft may not do it: it is asked again
		}
		select {
		case <-time.After(transferRetryInterval):
		case <-ctx.Done():
		}
	}
}

func (s *server) handle(ctx context.Context, _ transport.Peer, m *message.Message, reply func(*message.Message)) {
	var do func(context.Context) error
	group := int(m.Company)
	if group >= s.groups {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("no such group: there are %d, numbered from 0", s.groups)))
		return
	}
	switch m.Op {
	case message.WHOISLEADER:
		reply(s.leaderReply(m, group))
		return
	case message.WRITE:
		p := bytes.Clone(m.Data) // the log keeps it longer than the frame lasts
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
	a.Value = id - 1
	return a
}
