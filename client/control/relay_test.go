package control_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// fakeCarrier is a rpc.Carrier whose nodes relay requests to a fake launcher, or fail to.
type fakeCarrier struct {
	behavior map[message.NodeID]string // "" relays; otherwise silent, gone, alone (no launcher), stuck or loses
	opened   time.Time                 // until then, all nodes refuse every request

	mu    sync.Mutex
	asked []message.NodeID
	seen  []*message.Message
}

func (p *fakeCarrier) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	own := *m
	if time.Now().Before(p.opened) {
		s.Done(tag, m.Answer(message.Unavailable, "the node is checking its files"), nil)
		return 0
	}
	if m.Op == message.TEST {
		if p.behavior[to] == "" {
			s.Done(tag, m.Answer(message.Done, ""), nil)
		}
		return 0
	}
	p.mu.Lock()
	p.asked, p.seen = append(p.asked, to), append(p.seen, &own)
	p.mu.Unlock()
	switch p.behavior[to] {
	case "silent":
	case "stuck": // paused after it accepted the request
		s.Alive(tag)
	case "gone", "loses":
		s.Done(tag, nil, &transport.LinkError{To: to, Code: message.Unavailable, Sent: p.behavior[to] == "loses", Text: "the connection was lost"})
	case "joined": // it cannot tell whether there is a launcher
		a := m.Answer(message.Unsupported, "no launcher")
		if m.Length == message.WithoutLauncher {
			a = m.Answer(message.Done, "")
			a.Value, a.Data = message.FromLauncher, []byte(`{"done":true}`)
		}
		s.Done(tag, a, nil)
	case "alone":
		s.Done(tag, m.Answer(message.Unsupported, "no launcher"), nil)
	default:
		s.Alive(tag)
		a := m.Answer(message.Done, "")
		if m.Op == message.DIE && m.Seq%2 == 0 {
			a = m.Answer(message.Unsupported, "the launcher itself refuses")
		}
		a.Value, a.Data = message.FromLauncher, []byte(`[{"id":1,"state":"paused"}]`)
		go s.Done(tag, a, nil)
	}
	return 0
}
func (p *fakeCarrier) Forget(uint64)                   {}
func (p *fakeCarrier) Heard(message.NodeID) time.Time  { return time.Time{} }
func (p *fakeCarrier) SetDirectory(*message.Directory) {}
func (p *fakeCarrier) takeAsked() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer func() { p.asked = nil }()
	return strings.Trim(fmt.Sprint(p.asked), "[]")
}

func newRelayed(t *testing.T, behavior map[message.NodeID]string) (*client.Control, *fakeCarrier) {
	t.Helper()
	p := &fakeCarrier{behavior: behavior}
	h := client.New(client.Config{Carrier: p, Home: 1, Attempt: time.Millisecond, Directory: ring.Plan(message.Settings{Cluster: "00000000000000aa", Nodes: 4, Replicas: 3, Memory: 1 << 20, RegisterReplicas: 3}, nil)})
	c := client.NewControl("", client.Options{})
	c.SetNodes(h)
	return c, p
}

// Nodes are tried one after another: the user's node first, and the node to be killed last.
func TestRelayOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			behavior map[message.NodeID]string
			victim   message.NodeID
			want     string
		}{
			{nil, 0, "1"},
			{nil, 1, "2"},
			{map[message.NodeID]string{1: "silent"}, 0, "1 2"},
			{map[message.NodeID]string{1: "gone", 2: "loses"}, 0, "1 2 3"},
			{map[message.NodeID]string{1: "alone", 2: "alone"}, 3, "1 2 0"},
			{map[message.NodeID]string{1: "stuck"}, 0, "1 2"},
			{map[message.NodeID]string{0: "gone", 1: "gone", 3: "silent"}, 2, "1 3 0 2"},
		} {
			control, p := newRelayed(t, c.behavior)
			if err := control.Kill(withTimeout(t, 20*time.Second), c.victim); err != nil {
				t.Errorf("%v: %v", c.behavior, err)
			}
			if got := p.takeAsked(); got != c.want {
				t.Errorf("%v: it asked %s; want %s", c.behavior, got, c.want)
			}
			first := p.seen[0]
			if slices.ContainsFunc(p.seen, func(m *message.Message) bool { return m.Client != first.Client || m.Seq != first.Seq }) || first.Client == (message.ClientID{}) {
				t.Errorf("%v: copies of an order have different names: %v", c.behavior, p.seen)
			}
		}
	})
}

// A refusal by the launcher itself is not retried through other nodes.
func TestLauncherRefusalIsFinal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		control, p := newRelayed(t, nil)
		if err := control.Kill(withTimeout(t, 10*time.Second), 0); err != nil {
			t.Fatal(err)
		}
		err := control.Kill(withTimeout(t, 10*time.Second), 0)
		if message.CodeOf(err) != message.Unsupported || !strings.Contains(err.Error(), "itself refuses") || p.takeAsked() != "1 1" {
			t.Error(err)
		}
		nodes, err := control.States(withTimeout(t, 10*time.Second))
		if err != nil || len(nodes) != 1 || nodes[0].State != "paused" {
			t.Errorf("%v, %v", nodes, err)
		}
	})
}

func TestPowerFailureWaitsForOpeningNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		control, p := newRelayed(t, nil)
		p.opened = time.Now().Add(3 * time.Minute)
		if err := control.FailPowerAll(t.Context(), 0); err != nil || time.Now().Before(p.opened) {
			t.Errorf("%v before the nodes have opened their files: %v", time.Until(p.opened), err)
		}
		control, _ = newRelayed(t, map[message.NodeID]string{0: "gone", 1: "gone", 2: "gone", 3: "gone"})
		if err := control.FailPowerAll(withTimeout(t, 2*time.Minute), 0); message.CodeOf(err) != message.Unavailable || time.Since(p.opened) > 90*time.Second {
			t.Errorf("without any node, after %v: %v", time.Since(p.opened), err)
		}
	})
}

func TestLauncherUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		alone := map[message.NodeID]string{0: "alone", 1: "alone", 2: "alone", 3: "alone"}
		control, p := newRelayed(t, alone)
		err := control.Kill(withTimeout(t, 10*time.Second), 0)
		if message.CodeOf(err) != message.Unsupported || !strings.Contains(err.Error(), "only a launcher can kill node 0") || p.takeAsked() != "1 2 3 0" {
			t.Error(err)
		}
		if _, err := control.States(withTimeout(t, 10*time.Second)); message.CodeOf(err) != message.Unsupported || p.takeAsked() != "" {
			t.Errorf("nodes that have just said no are not asked again: %v", err)
		}
		control, _ = newRelayed(t, map[message.NodeID]string{0: "gone", 1: "gone", 2: "gone", 3: "alone"})
		if err := control.Kill(withTimeout(t, 10*time.Second), 0); message.CodeOf(err) != message.Unavailable || !strings.Contains(err.Error(), "nodes") {
			t.Error(err)
		}
		control, _ = newRelayed(t, map[message.NodeID]string{0: "gone", 1: "loses", 2: "gone", 3: "gone"}) // as behind a forward to node 0
		if text := fmt.Sprint(control.Kill(t.Context(), 0)); !strings.Contains(text, "the outcome is unknown") || strings.Contains(text, "nothing was sent") {
			t.Error(text)
		}
		control, _ = newRelayed(t, map[message.NodeID]string{0: "silent", 1: "silent", 2: "silent", 3: "silent"})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		defer cancel()
		if err := control.Kill(ctx, 0); message.CodeOf(err) != message.Timeout || !strings.Contains(err.Error(), "the outcome is unknown") {
			t.Error(err)
		}
	})
}

// A silent node may be the only way to a launcher. That does not hold up a removal, but it does hold up a fault.
func TestNodesActWithoutLauncher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		behavior := map[message.NodeID]string{0: "silent", 1: "joined", 2: "joined", 3: "joined"}
		control, p := newRelayed(t, behavior)
		if r, err := control.RemoveNode(withTimeout(t, 10*time.Second), 0, nil); err != nil || !r.Done || p.takeAsked() != "1 2 3 0 1" {
			t.Error(r, err)
		}
		if _, err := control.Fault(withTimeout(t, 10*time.Second), "slow 1 2 1ms", 0); message.CodeOf(err) != message.Unavailable {
			t.Error(err)
		}
		behavior[0] = "joined"
		if _, err := control.Fault(withTimeout(t, 10*time.Second), "slow 1 2 1ms", 0); err != nil {
			t.Error(err)
		}
	})
}

func withTimeout(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}
