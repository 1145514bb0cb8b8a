package peer

import (
	"context"
	"fmt"
	"io"
	"time"

	"dmalloc/message"
)

const (
	tryFor   = 100 * time.Millisecond // time limit for one member, before the next is tried
	tryAgain = 2 * time.Millisecond   // after a refusal
)

// members connects to all etcd members, and returns the index of the leader.
func (s *Server) members(ctx context.Context) (conns []*etcdConn, at int, err error) {
	if s.kind.name != Etcd {
		return nil, 0, message.Errorf(message.Unsupported, "failover is not supported for %s", s.kind.name)
	}
	var leader, self uint64
	ids := map[uint64]int{}
	for i, a := range s.Addresses {
		c, err := dialMember(ctx, a)
		if err != nil {
			return conns, 0, fmt.Errorf("connect to etcd: %w", err)
		}
		conns = append(conns, c)
		if self, leader, err = c.status(ctx); err != nil {
			return conns, 0, fmt.Errorf("find the etcd leader: %w", err)
		}
		ids[self] = i
	}
	at, ok := ids[leader]
	if !ok {
		return conns, 0, message.Errorf(message.Unavailable, "etcd has no leader")
	}
	return conns, at, nil
}

// restartMember restarts a killed member and waits until it is ready.
func (s *Server) restartMember(ctx context.Context, at int) error {
	if err := s.processes[at].start(); err != nil {
		return err
	}
	return s.await(ctx, func(ctx context.Context) error { return memberReady(ctx, s.Addresses[at]) })
}

// NextEvent kills the leader, measures the time until a watcher on another member is notified of a change, and restarts the member.
func (s *Server) NextEvent(ctx context.Context) (time.Duration, error) {
	conns, at, err := s.members(ctx)
	defer closeAll(conns)
	if err != nil {
		return 0, err
	}
	others := []Conn{conns[(at+1)%len(conns)], conns[(at+2)%len(conns)]}
	took, err := NextEvent(ctx, others, func() error { s.processes[at].kill(); return nil })
	if err != nil {
		return 0, err
	}
	return took, s.restartMember(ctx, at)
}

func closeAll[C io.Closer](conns []C) {
	for _, c := range conns {
		_ = c.Close()
	}
}

// Failover kills the leader, measures the time until a write is acknowledged, and restarts the member. The client knows all members and
// tries them in turn.
func (s *Server) Failover(ctx context.Context) (time.Duration, error) {
	conns, at, err := s.members(ctx)
	defer closeAll(conns)
	if err != nil {
		return 0, err
	}
	if err := conns[at].put(ctx, 1, []byte("before the kill!")); err != nil {
		return 0, fmt.Errorf("write to etcd: %w", err)
	}
	begin := time.Now()
	s.processes[at].kill()
	for i := at + 1; ; i++ {
		try, cancel := context.WithTimeout(ctx, tryFor)
		err := conns[i%len(conns)].put(try, 1, []byte("after the kill!!"))
		cancel()
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return 0, fmt.Errorf("etcd accepted no write after its leader was killed: %w", err)
		}
		time.Sleep(tryAgain)
	}
	took := time.Since(begin)
	return took, s.restartMember(ctx, at)
}
