package feed

import (
	"context"
	"errors"
	"slices"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// PollWait is how long an owner holds a long poll open.
	PollWait = time.Second
	// UnreachableTimeout is the silence of all owners after which watchers are notified. An election is shorter.
	UnreachableTimeout = 3 * time.Second
	// MinBackoff is the pause before an owner is polled again. It doubles up to 16 times this.
	MinBackoff = 50 * time.Millisecond

	pollGrace      = time.Second            // extra time for a reply: a majority must confirm that nothing has changed
	pingInterval   = 200 * time.Millisecond // an owner that is silent for this long gets a ping
	silenceTimeout = 700 * time.Millisecond // after this much silence, the next owner is polled
)

// Transport is what long polls need, because they go to one replica and bypass the client's retries.
type Transport interface {
	// Start sends m to a node and calls done with the reply. It returns at once; cancel gives up the request.
	Start(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func())
	// LastHeard returns when anything last arrived from a node.
	LastHeard(n message.NodeID) time.Time
	// NodeTimeout returns how long a node may be silent, given its measured round-trip time.
	NodeTimeout(n message.NodeID) time.Duration
}

// Source polls the feeds of a cluster for one client.
type Source struct {
	Caller    rpc.Caller
	Transport Transport
	Leaders   *rpc.LeaderCache // shared with the client's requests
	Home      message.NodeID   // the user's node
	HomeFirst bool             // poll Home first if it has a replica
}

// Request selects the changes that one poll asks for.
type Request struct {
	Company message.CompanyID
	Kind    uint64 // message.PlainFeed, message.LiveFeed or message.KeyFeed
	Cursor  uint64 // 0 starts at the present
	Tables  []byte // table IDs; empty selects all tables
}

// Stream is the consumer of one company's feed. [Source.Follow] calls its functions from one goroutine.
type Stream struct {
	// Next returns the request for the next poll.
	Next func() Request
	// Handle takes a successful reply. If it fails, the owner counts as failed.
	Handle func(from message.NodeID, reply *message.Message) error
	// Polled is called after Handle, once the client has the owner's directory if that is newer.
	Polled func()
	// Interrupt, which may be nil, abandons the current poll, because Next has a different request.
	Interrupt <-chan struct{}
	// Standby, which may be nil, reports whether the other owners should buffer the changes too, so that a failover leaves no gap.
	Standby func() bool
}

var errInterrupted = errors.New("the poll was interrupted")

// Follow polls for changes until ctx ends. After a failure it tries the next owner.
func (s *Source) Follow(ctx context.Context, stream Stream) {
	working, preferred := message.NoNode, message.NoNode // at the last successful poll: who answered, and who was first in Owners
	standbys := standbys{}
	defer standbys.cancel()
	for failed := 0; ctx.Err() == nil; {
		q := stream.Next()
		owners := s.Owners(q)
		if len(owners) == 0 {
			s.Caller.Refresh(ctx)
			wait.Sleep(ctx, PollWait)
			continue
		}
		// Going back to a dead owner after each reply would be a busy loop. For keys, stay even if the leader has changed: another
		// owner may not have buffered the changes, and watchers would read all keys again.
		first := owners[0]
		if first == preferred || q.Kind == message.KeyFeed {
			moveToFront(owners, working)
		}
		to, delay := owners[failed%len(owners)], PollWait
		if failed > 0 { // find out quickly whether this owner works
			delay = 0
		}
		a, err := s.poll(ctx, to, q, delay, stream.Interrupt)
		if err == nil && a.FeedReply().Gap && q.Kind == message.KeyFeed && to != working {
			to, a = s.findBuffer(ctx, q, to, a, working)
		}
		if err == nil {
			err = stream.Handle(to, a)
		}
		switch code := message.CodeOf(err); {
		case err == nil:
			failed, working, preferred = 0, to, first
			if a.Epoch > s.Caller.Directory().Epoch {
				s.Caller.SetDirectory(rpc.FetchDirectory(ctx, s.Caller, to))
			}
			stream.Polled()
			if stream.Standby != nil && stream.Standby() {
				standbys.renew(s, q, to)
			}
		case errors.Is(err, errInterrupted):
		case code == message.NotLeader && a != nil && a.Final != message.NoNode:
			s.Leaders.Learn(q.Company, a.Final, a.Term)
			failed, preferred = 0, message.NoNode
			wait.Sleep(ctx, MinBackoff/5) // two nodes may briefly redirect to each other
		default:
			if code == message.Stale || failed%4 == 3 {
				s.Caller.Refresh(ctx)
			}
			if failed++; failed >= len(owners) { // every owner has been tried
				wait.Sleep(ctx, min(MinBackoff<<min(failed/len(owners), 4), PollWait))
			}
		}
	}
}

// Fetch asks one owner for the changes that it has now. It returns a refusal as an error.
func (s *Source) Fetch(ctx context.Context, from message.NodeID, q Request) (*message.Message, error) {
	return s.poll(ctx, from, q, 0, nil)
}

// message returns the FEED that asks one owner, which may wait for a change for up to delay.
func (q Request) message(to message.NodeID, delay time.Duration) *message.Message {
	m := message.New(message.FEED)
	m.Company, m.Data, m.Target, m.Final = q.Company, q.Tables, to, to
	message.Set(m, message.FeedRequest{Kind: q.Kind, Cursor: q.Cursor, WaitMS: uint64(delay.Milliseconds())})
	return m
}

// poll sends one long poll. It pings an owner that is silent, so that it can give up long before the reply is due.
func (s *Source) poll(ctx context.Context, to message.NodeID, q Request, delay time.Duration, interrupt <-chan struct{}) (*message.Message, error) {
	type outcome struct {
		m   *message.Message
		err error
	}
	done := make(chan outcome, 1)
	begin := time.Now()
	defer s.Transport.Start(to, q.message(to, delay), func(a *message.Message, err error) { done <- outcome{a, err} })()
	ping := time.NewTicker(pingInterval)
	defer ping.Stop()
	for {
		select {
		case o := <-done:
			if o.err != nil {
				return nil, o.err
			}
			return o.m, o.m.Err()
		case <-ping.C:
			heard := s.Transport.LastHeard(to)
			if heard.Before(begin) {
				heard = begin
			}
			switch quiet := time.Since(heard); {
			case quiet > silenceTimeout+s.Transport.NodeTimeout(to), time.Since(begin) > PollWait+pollGrace+s.Transport.NodeTimeout(to):
				return nil, rpc.ErrSilent
			case quiet > pingInterval:
				alive := message.New(message.TEST)
				alive.Target, alive.Final = to, to
				defer s.Transport.Start(to, alive, func(*message.Message, error) {})()
			}
		case <-interrupt:
			return nil, errInterrupted
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Owners returns the nodes that can serve a request, in the order in which to try them: the home node if that is preferred and
// the feed is not live, then the leader, then the others. It omits replicas that are still joining.
func (s *Source) Owners(q Request) (all []message.NodeID) {
	if c := s.Caller.Directory().Company(q.Company); c != nil {
		for _, o := range c.Owners {
			if !o.Joining {
				all = append(all, o.Node)
			}
		}
	}
	if l, ok := s.Leaders.Get(q.Company); ok {
		moveToFront(all, l.Node)
	}
	if s.HomeFirst && q.Kind != message.LiveFeed {
		moveToFront(all, s.Home)
	}
	return all
}

func moveToFront(all []message.NodeID, n message.NodeID) {
	if i := slices.Index(all, n); i > 0 {
		copy(all[1:i+1], all[:i])
		all[0] = n
	}
}
