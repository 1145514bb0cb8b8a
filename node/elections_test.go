package node

import (
	"context"
	"log/slog"
	"net"
	"runtime"
	"testing"
	"time"

	"dmalloc/election"
	"dmalloc/internal/server/observe/raftstate"
	"dmalloc/internal/server/observe/statuswatch"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// A dead leader's tenure ends at the last contact with it. Followers learn of an election only after it is over.
func TestDeadLeaderTenureEndsAtLastContact(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	here, err := transport.New(transport.Config{Self: 1, Cluster: 7, Listener: listener,
		Handle: func(_ context.Context, _ transport.Peer, m *message.Message, reply func(*message.Message)) {
			reply(m.Answer(message.Done, ""))
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer here.Close()
	leader, err := transport.New(transport.Config{Self: 0, Cluster: 7})
	if err != nil {
		t.Fatal(err)
	}
	defer leader.Close()
	for id, tr := range map[message.NodeID]*transport.Transport{0: leader, 1: here} {
		tr.SetPeers(map[message.NodeID]transport.Peer{1 - id: {Address: listener.Addr().String()}})
	}
	n := &Node{cfg: Config{Log: slog.New(slog.DiscardHandler), ID: 1}, transport: here, statusWatch: statuswatch.New(nil, statuswatch.Config{})}
	n.raftState = raftstate.New(nil, raftstate.Config{Dir: t.TempDir(), Now: n.now})
	n.onLeaderChange(1, 2, 0)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := leader.Call(ctx, 1, message.New(message.TEST), nil); err != nil {
		t.Fatal(err)
	}
	heard := here.Heard(0)
	for time.Since(heard) < 5*time.Millisecond {
		runtime.Gosched()
	}
	n.onLeaderChange(1, 3, 2)
	var all []message.Tenure
	n.raftState.View(func(h *election.History) { all = h.History() })
	if len(all) != 2 || all[0].ToMS > heard.UnixMilli()+1 || all[1].GapMS < 3 {
		t.Errorf("the last contact with the leader was at %d: %+v", heard.UnixMilli(), all)
	}
}
