package feed

import (
	"context"
	"errors"
	"slices"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A company's feed is the sequence of its changes. An owner buffers the recent ones, and a cursor is a position among them. A
// long poll asks one owner for the changes after a cursor, and the owner holds the request until there are any. If it no longer
// has all of them, its reply reports a gap, and the client must read its keys again. There are three kinds of feed: PlainFeed has
// the changes in the log, LiveFeed those of live documents, and KeyFeed serves key watches.

const (
	// PollWait is how long an owner holds a long poll open.
	PollWait = time.Second
	// UnreachableTimeout is the silence of all owners after which watchers are notified. An election is shorter.
	UnreachableTimeout = 3 * time.Second
	// MinBackoff is the pause before an owner is polled again.
	MinBackoff = 50 * time.Millisecond

	pollGrace      = time.Second            // extra time for a reply: a majority must confirm that nothing has changed
	pingInterval   = 200 * time.Millisecond // an owner that is silent for this long gets a ping
	silenceTimeout = 700 * time.Millisecond // after this much silence, the next owner is polled
)

// passBackoff separates the polls once every owner has failed. It doubles with each pass over the owners.
var passBackoff = backoff.Exponential{First: MinBackoff, Max: 16 * MinBackoff}

// Source polls the feeds of a cluster for one client. A long poll goes to one replica, and bypasses the client's retries.
type Source struct{ Client *rpc.Client }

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

// Follow polls for changes until ctx ends. Each round chooses an owner, polls it, and acts on the outcome:
//
//	success       pass the reply to the stream, and stay with this owner
//	interrupted   poll again at once, with the stream's new request
//	NotLeader     note the leader that the reply names, and return to the first choice of Owners
//	other error   poll the next owner; once all have failed, back off before each poll
func (s *Source) Follow(ctx context.Context, stream Stream) {
	working := message.NoNode   // the owner that answered the last successful poll
	preferred := message.NoNode // the first choice of Owners at that poll; it differs from working after a failover
	failed := 0                 // consecutive failures; it also selects the owner to poll
	standbys := standbys{}      // the requests that keep the other owners buffering (standby.go)
	defer standbys.cancel()

	for ctx.Err() == nil {
		q := stream.Next()
		owners := s.Owners(q)
		if len(owners) == 0 { // the cached directory does not have the company
			s.Client.Refresh(ctx)
			wait.Sleep(ctx, PollWait)
			continue
		}

		// Stay with the working owner while the first choice is unchanged. That choice may be dead, and going back to it after
		// each reply would be a busy loop. For a KeyFeed, stay in any case: another owner may not have buffered the changes, and
		// the watchers would then have to read all keys again.
		first := owners[0]
		if first == preferred || q.Kind == message.KeyFeed {
			moveToFront(owners, working)
		}
		to := owners[failed%len(owners)]
		delay := PollWait // how long the owner may hold the poll
		if failed > 0 {   // find out quickly whether this owner works
			delay = 0
		}

		a, err := s.poll(ctx, to, q, delay, stream.Interrupt)
		// If a new owner reports a gap, findBuffer asks the remaining owners, and returns the reply of one that has the changes.
		gapAfterFailover := err == nil && a.FeedReply().Gap && to != working
		if gapAfterFailover && q.Kind == message.KeyFeed {
			to, a = s.findBuffer(ctx, q, to, a, working)
		}
		if err == nil {
			err = stream.Handle(to, a)
		}

		switch code := message.CodeOf(err); {
		case err == nil:
			failed = 0
			working = to
			preferred = first
			if a.Epoch > s.Client.Directory().Epoch { // the owner has a newer directory
				s.Client.SetDirectory(s.Client.FetchDirectory(ctx, to))
			}
			stream.Polled()
			if stream.Standby != nil && stream.Standby() {
				standbys.renew(s, q, to)
			}
		case errors.Is(err, errInterrupted):
			// Poll again at once, with the new request.
		case code == message.NotLeader && a != nil && a.Final != message.NoNode: // the reply names the leader in Final
			s.Client.Leaders.Learn(q.Company, a.Final, a.Term)
			failed = 0
			preferred = message.NoNode    // so that the next poll goes to the first choice, and not to the owner that worked
			wait.Sleep(ctx, MinBackoff/5) // two nodes may briefly redirect to each other
		default:
			if code == message.Stale || failed%4 == 3 { // the owners may have changed, so also check at every fourth failure
				s.Client.Refresh(ctx)
			}
			failed++
			if failed >= len(owners) { // every owner has been tried
				passes := failed / len(owners)
				wait.Sleep(ctx, passBackoff.Delay(passes))
			}
		}
	}
}

// Fetch asks one owner for the changes that it has now, without letting it wait for more. It returns a refusal as an error.
func (s *Source) Fetch(ctx context.Context, from message.NodeID, q Request) (*message.Message, error) {
	return s.poll(ctx, from, q, 0, nil)
}

// message returns the FEED that asks one owner, which may wait for a change for up to delay.
func (q Request) message(to message.NodeID, delay time.Duration) *message.Message {
	m := message.New(message.FEED)
	m.Company = q.Company
	m.Data = q.Tables
	m.Target = to
	m.Final = to
	message.Set(m, message.FeedRequest{Kind: q.Kind, Cursor: q.Cursor, WaitMS: uint64(delay.Milliseconds())})
	return m
}

// poll sends one long poll, which the owner may hold for up to delay. It pings an owner that is silent, so that it can give up
// long before the reply is due. After a refusal, it returns both the reply and its error.
func (s *Source) poll(
	ctx context.Context,
	to message.NodeID,
	q Request,
	delay time.Duration,
	interrupt <-chan struct{},
) (*message.Message, error) {
	type outcome struct {
		m   *message.Message
		err error
	}
	done := make(chan outcome, 1)
	begin := time.Now()
	cancel := s.Client.Start(to, q.message(to, delay), func(a *message.Message, err error) { done <- outcome{a, err} })
	defer cancel()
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
			// The message on a slow link may be the reply, which a new poll would only repeat.
			if s.Client.Moving(to) {
				begin = time.Now()
				continue
			}

			heard := s.Client.LastHeard(to)
			if heard.Before(begin) {
				heard = begin
			}
			silence := time.Since(heard)
			if silence > silenceTimeout+s.Client.NodeTimeout(to) {
				return nil, rpc.ErrSilent
			}
			if time.Since(begin) > PollWait+pollGrace+s.Client.NodeTimeout(to) { // the node is alive, but its reply is overdue
				return nil, rpc.ErrSilent
			}
			if silence > pingInterval {
				// The reply is ignored. It only advances LastHeard.
				alive := message.New(message.TEST)
				alive.Target = to
				alive.Final = to
				cancelPing := s.Client.Start(to, alive, ignoreReply)
				defer cancelPing()
			}
		case <-interrupt:
			return nil, errInterrupted
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func ignoreReply(*message.Message, error) {}

// Owners returns the nodes that can serve a request, in the order in which to try them: the home node if Config.HomeFirst is set and the feed
// is not a LiveFeed, then the leader, then the others. It omits replicas that are still joining.
func (s *Source) Owners(q Request) (all []message.NodeID) {
	if c := s.Client.Directory().Company(q.Company); c != nil {
		for _, o := range c.Owners {
			if !o.Joining {
				all = append(all, o.Node)
			}
		}
	}
	if l, ok := s.Client.Leaders.Get(q.Company); ok {
		moveToFront(all, l.Node)
	}
	if s.Client.Config.HomeFirst && q.Kind != message.LiveFeed {
		moveToFront(all, s.Client.Config.Home)
	}
	return all
}

// moveToFront makes n the first of all, if it is among them. The others keep their order.
func moveToFront(all []message.NodeID, n message.NodeID) {
	if i := slices.Index(all, n); i > 0 {
		copy(all[1:i+1], all[:i])
		all[0] = n
	}
}
