package feed

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// fakeCompany commits an entry each second. Like real owners, its owners buffer changes only for 15 seconds after a request.
type fakeCompany struct {
	client  *rpc.Client
	founded time.Time
	buffers map[message.NodeID]buffer
	pending int // requests that have not been cancelled
}

type buffer struct {
	begin uint64
	asked time.Time
}

func (c *fakeCompany) setOwners(nodes ...message.NodeID) {
	var owners []message.Owner
	for _, n := range nodes {
		owners = append(owners, message.Owner{Node: n})
	}
	c.client.SetDirectory(&message.Directory{Companies: []message.Company{{ID: 0}, {ID: 1, Owners: owners}}})
}

func (*fakeCompany) Heard(message.NodeID) time.Time  { return time.Now() }
func (*fakeCompany) SetDirectory(*message.Directory) {}
func (c *fakeCompany) Forget(uint64)                 { c.pending-- }

func (c *fakeCompany) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	a := m.Answer(message.Done, "")
	a.Value = 1 + uint64(time.Since(c.founded)/time.Second)
	b := c.buffers[to]
	if time.Since(b.asked) > 15*time.Second {
		b.begin = a.Value
	}
	if c.buffers[to] = (buffer{b.begin, time.Now()}); m.Value != 0 && m.Value < b.begin {
		a.Length = 1
	}
	s.Done(tag, a, nil)
	c.pending++
	return 0
}

// The client polls node 0 of the owners 0, 1 and 2. The owners change after a minute.
func TestFailover(t *testing.T) {
	for name, tt := range map[string]struct {
		standby bool
		owners  []message.NodeID
		gaps    int
	}{
		"to an old owner":    {true, []message.NodeID{1, 2, 3}, 0},
		"past new owners":    {true, []message.NodeID{3, 4, 2}, 0},
		"all owners are new": {true, []message.NodeID{3, 4, 5}, 1},
		"without standbys":   {false, []message.NodeID{1, 2, 3}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &fakeCompany{founded: time.Now(), buffers: map[message.NodeID]buffer{}}
				c.client = rpc.New(rpc.Config{Carrier: c, Home: message.NoNode})
				c.setOwners(0, 1, 2)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				q, gaps := Request{Company: 1, Kind: message.KeyFeed}, 0
				(&Source{Client: c.client}).Follow(ctx, Stream{
					Next: func() Request {
						if time.Sleep(time.Second); q.Cursor == 60 {
							c.setOwners(tt.owners...)
						}
						return q
					},
					Handle: func(_ message.NodeID, a *message.Message) error {
						gaps += int(a.Length)
						if q.Cursor = a.Value; q.Cursor > 70 {
							cancel()
						}
						return nil
					},
					Polled:  func() {},
					Standby: func() bool { return tt.standby },
				})
				if gaps != tt.gaps || c.pending != 0 {
					t.Errorf("got %d gaps and %d pending requests, want %d and 0", gaps, c.pending, tt.gaps)
				}
			})
		})
	}
}

// deadFirstOwner fails at once for node 0. The other owners hold a poll for as long as it asks.
type deadFirstOwner struct {
	fakeCompany
	polls map[message.NodeID]int
}

func (c *deadFirstOwner) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	if c.polls[to]++; to == 0 {
		s.Done(tag, nil, rpc.ErrSilent)
	} else {
		time.Sleep(time.Duration(m.Size) * time.Millisecond)
		s.Done(tag, m.Answer(message.Done, ""), nil)
	}
	return 0
}

func TestFollowStaysWithTheOwnerThatWorks(t *testing.T) {
	for _, kind := range []uint64{message.PlainFeed, message.LiveFeed, message.KeyFeed} {
		synctest.Test(t, func(t *testing.T) {
			c := &deadFirstOwner{polls: map[message.NodeID]int{}}
			c.client = rpc.New(rpc.Config{Carrier: c, Home: message.NoNode})
			c.setOwners(0, 1, 2)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			(&Source{Client: c.client}).Follow(ctx, Stream{
				Next:   func() Request { return Request{Company: 1, Kind: kind} },
				Handle: func(message.NodeID, *message.Message) error { return nil },
				Polled: func() {
					if c.polls[1] == 10 {
						cancel()
					}
				},
			})
			if c.polls[0] != 1 || c.polls[2] != 0 {
				t.Errorf("feed kind %d: the polls by node are %v, want 1 for node 0 and none for node 2", kind, c.polls)
			}
		})
	}
}
