package launcher

import (
	"context"
	"slices"
	"sync"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// fakeRegistry is an in-memory directory that tracks membership. A leaving node keeps its replicas until drain is called.
type fakeRegistry struct {
	mu        sync.Mutex
	d         *message.Directory
	dropReply bool // the next admission succeeds, but its reply is lost
	asked     int
}

func newFakeRegistry(l *Launcher) *fakeRegistry {
	r := &fakeRegistry{d: l.Directory()}
	return r
}

func (r *fakeRegistry) Directory(context.Context) (*message.Directory, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, n := range r.d.Nodes { // as the directory's leader does
		r.d.Nodes[i].Gone = n.Gone || n.Leaving && !ring.HasReplica(r.d, n.ID)
	}
	return r.d.Clone(), nil
}

func (r *fakeRegistry) Admit(_ context.Context, n message.Node) (message.NodeID, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked++
	at := slices.IndexFunc(r.d.Nodes, func(have message.Node) bool { return have.Key == n.Key })
	if at < 0 {
		at = len(r.d.Nodes)
		n.ID = message.NodeID(at)
		r.d.Nodes = append(r.d.Nodes, n)
	}
	if r.dropReply {
		r.dropReply = false
		return message.NoNode, message.Errorf(message.Unavailable, "the answer is lost")
	}
	return message.NodeID(at), nil
}

func (*fakeRegistry) Change(context.Context, message.Op, any) error { return nil }

func (r *fakeRegistry) Dismiss(_ context.Context, id message.NodeID) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.d.Nodes[id].Leaving = true
	return nil
}

func (r *fakeRegistry) Companies(context.Context) ([]client.Company, error) { return nil, nil }

func (r *fakeRegistry) Raise(context.Context) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.d.Raised = message.LatestFormat
	return r.d.Format(), nil
}

// drain removes all replicas from a node.
func (r *fakeRegistry) drain(id message.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.d.Companies {
		c := &r.d.Companies[i]
		c.Owners = slices.DeleteFunc(c.Owners, func(o message.Owner) bool { return o.Node == id })
	}
	r.d.Registers.Members = slices.DeleteFunc(r.d.Registers.Members, func(m message.Member) bool { return m.Node == id })
}

// startWithRegistry starts a cluster whose directory is *r, and creates *r if it is nil.
func startWithRegistry(t *testing.T, c Config, r **fakeRegistry) *Launcher {
	t.Helper()
	c.Registry = func() Registry {
		if *r == nil {
			return nil
		}
		return *r
	}
	l := start(t, c)
	if *r == nil {
		*r = newFakeRegistry(l)
	}
	return l
}

func TestChooseHost(t *testing.T) {
	l := &Launcher{cfg: Config{Hosts: []Host{{"a", 1, 0, ""}, {"b", 2, 3, ""}, {"localhost", 1, 2, ""}}}, nodes: []*member{{id: 0, host: "a"}, {id: 1, host: "b"}}}
	for _, step := range []struct{ asked, want string }{{"", "b"}, {"", "localhost"}, {"", "b"}, {"", "localhost"}, {"", ""}, {"a", "a"}, {"b", ""}, {"127.0.0.1", ""}, {"-x", ""}, {"c", "c"}} {
		got, err := l.chooseHost(step.asked)
		if got != step.want || (err != nil) != (step.want == "") {
			t.Errorf("asked for %q: %q, %v; want %q", step.asked, got, err, step.want)
		}
		if err == nil {
			l.nodes = append(l.nodes, &member{id: message.NodeID(len(l.nodes)), host: got})
		}
	}
}

func TestSettingsThatMayChange(t *testing.T) {
	yes := true
	made := message.Settings{Version: message.LatestFormat, Nodes: 1, Replicas: 3}
	c := Config{ReplaceAfter: -1, Cache: 4096, WriteBack: &yes}
	s, err := c.resolveSettings(&clusterState{Settings: made, Hosts: []string{""}, Incarnations: []uint64{0}})
	if err != nil || s.ReplaceAfter != -1 || s.Cache != 4096 || !s.WriteBack || s.Replicas != 3 {
		t.Errorf("%+v, %v", s, err)
	}
	c = Config{}
	if again, err := c.resolveSettings(&clusterState{Settings: s, Hosts: []string{""}, Incarnations: []uint64{0}}); err != nil || again.ReplaceAfter != -1 || !again.WriteBack || again.Cache != 4096 {
		t.Errorf("left out, they stay: %+v, %v", again, err)
	}
}
