package peer

import (
	"context"
	"fmt"
	"io"
	"time"

	"dmalloc/internal/lab/bench"
	"dmalloc/message"
)

const (
	tryFor   = 100 * time.Millisecond // time limit for one member, before the next is tried
	tryAgain = 2 * time.Millisecond   // pause after a failed attempt
)

// withoutLeader connects to all etcd members, and calls measure with the index of the leader, which measure must kill. It then
// restarts that member and waits until it is ready.
func (s *Server) withoutLeader(
	ctx context.Context, measure func(conns []*etcdConn, leader int) (time.Duration, error),
) (time.Duration, error) {
	if s.kind.name != Etcd {
		return 0, message.Errorf(message.Unsupported, "failover is not supported for %s", s.kind.name)
	}

	// With one goroutine, conns is in the order of the members.
	conns, err := bench.Collect(1, len(s.Addresses), func(i int) (*etcdConn, error) {
		return dialMember(ctx, s.Addresses[i], s.certs)
	})
	defer closeAll(conns)
	if err != nil {
		return 0, err
	}
	leader, err := s.etcdLeader(ctx)
	if err != nil {
		return 0, err
	}

	took, err := measure(conns, leader)
	if err != nil {
		return 0, err
	}

	if err := s.processes[leader].start(); err != nil {
		return 0, err
	}
	return took, s.await(ctx, func(ctx context.Context) error { return readyEtcd(ctx, s) })
}

// NextEvent kills the leader, measures the time until a watcher on another member is notified of a change, and restarts the member.
func (s *Server) NextEvent(ctx context.Context) (time.Duration, error) {
	return s.withoutLeader(ctx, func(conns []*etcdConn, leader int) (time.Duration, error) {
		followers := []Conn{conns[(leader+1)%len(conns)], conns[(leader+2)%len(conns)]}
		return NextEvent(ctx, followers, func() error {
			s.processes[leader].kill()
			return nil
		})
	})
}

func closeAll[C io.Closer](conns []C) {
	for _, c := range conns {
		_ = c.Close()
	}
}

// Failover kills the leader, measures the time until a write is acknowledged, and restarts the member. The client knows all members and
// tries them in turn.
func (s *Server) Failover(ctx context.Context) (time.Duration, error) {
	return s.withoutLeader(ctx, func(conns []*etcdConn, leader int) (time.Duration, error) {
		// Both puts write the key 1.
		if err := conns[leader].put(ctx, 1, []byte("before the kill!")); err != nil {
			return 0, fmt.Errorf("write to etcd: %w", err)
		}

		begin := time.Now()
		s.processes[leader].kill()
		for i := leader + 1; ; i++ {
			try, cancel := context.WithTimeout(ctx, tryFor)
			err := conns[i%len(conns)].put(try, 1, []byte("after the kill!!"))
			cancel()
			if err == nil {
				return time.Since(begin), nil
			}
			if ctx.Err() != nil {
				return 0, fmt.Errorf("etcd accepted no write after its leader was killed: %w", err)
			}
			time.Sleep(tryAgain)
		}
	})
}
