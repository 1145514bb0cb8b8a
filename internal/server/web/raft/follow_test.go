package raft

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/server/web"
	"dmalloc/message"
)

// scripted is a company on nodes 0 to 2. Node 1's clock is an hour ahead, and node 2 never answers.
type scripted struct {
	web.Heap
	events map[message.NodeID][]trace.Event // by this clock
}

func (scripted) RaftLogs(context.Context, message.CompanyID, raftlog.View) (raftlog.View, error) {
	return raftlog.View{Replicas: []raftlog.Replica{{Node: 0}, {Node: 1}, {Node: 2, State: raftlog.Unreachable}}}, nil
}

func (s scripted) Ask(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	var q trace.Query
	if err := json.Unmarshal(m.Data, &q); err != nil || n == 2 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	ahead := int64(n) * time.Hour.Microseconds()
	b := trace.Batch{Cursor: trace.Cursor{Run: 1, Next: q.Next}, NowUS: time.Now().UnixMicro() + ahead}
	for _, e := range s.events[n][q.Next:] {
		if e.Node, e.US = n, e.US+ahead; e.US <= b.NowUS {
			b.Events, b.Next = append(b.Events, e), b.Next+1
		}
	}
	a := m.Answer(message.Done, "")
	a.Data = message.JSON(b)
	return a, nil
}

// frames returns the frames of the first three seconds.
func frames(t *testing.T, s scripted) (all []frame) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	if err := follow(ctx, s, 1, time.Second, func(f frame) error { all = append(all, f); return nil }); err != nil {
		t.Fatal(err)
	}
	return all
}

// RAFT1, RAFT2
func TestFramesHaveTheCompanysEventsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		us := time.Now().Add(time.Second).UnixMicro()
		var got []string
		reports := 0
		for _, f := range frames(t, scripted{events: map[message.NodeID][]trace.Event{
			0: {
				{US: us - 2e6, Company: 1, Kind: trace.Commit}, // before the stream began
				{US: us, Company: 1, Kind: trace.Request, Way: trace.Received, From: trace.Shell, Op: message.WRITE},
				{US: us + 1, Company: 1, Kind: trace.Request, Way: trace.Received, From: trace.Shell, Op: message.LOG},
				{US: us + 10, Company: 1, Kind: trace.Append, Way: trace.Sent, To: 1},
				{US: us + 11, Company: 2, Kind: trace.Append, Way: trace.Sent, To: 1},
				{US: us + 40, Company: 1, Kind: trace.Ack, Way: trace.Received, From: 1},
			},
			1: {
				{US: us + 20, Company: 1, Kind: trace.Append, Way: trace.Received, To: 1},
				{US: us + 30, Company: 1, Kind: trace.Ack, Way: trace.Sent, From: 1},
			},
		}}) {
			for _, e := range f.Events {
				got = append(got, e.Way+" "+e.Kind)
				if e.AtMS > f.AtMS || (e.From == nil) != (e.Kind == "request") {
					t.Errorf("the frame at %f has %+v", f.AtMS, e)
				}
			}
			if f.Logs != nil {
				reports++
			}
		}
		if want := []string{"received request", "sent append", "received append", "sent ack", "received ack"}; !slices.Equal(got, want) || reports != 2 {
			t.Errorf("got %q and %d reports of the logs, want %q and 2", got, reports, want)
		}
	})
}

// RAFT1
func TestFramesCountWhatTheyOmit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		burst := slices.Repeat([]trace.Event{{US: time.Now().Add(time.Second).UnixMicro(), Company: 1, Kind: trace.Commit}}, maxBuffered+7)
		shown, omitted := 0, uint64(0)
		for _, f := range frames(t, scripted{events: map[message.NodeID][]trace.Event{0: burst}}) {
			shown, omitted = shown+len(f.Events), omitted+f.Omitted
		}
		if shown != maxBuffered || omitted != 7 {
			t.Errorf("%d events shown, %d omitted", shown, omitted)
		}
	})
}

// The bubble fails the test if a goroutine is left.
func TestFailedSendEndsTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gone := errors.New("the viewer has gone")
		if err := follow(t.Context(), scripted{}, 1, time.Second, func(frame) error { return gone }); err != gone {
			t.Error(err)
		}
	})
}
