package integration_test

import (
	"context"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// shellLauncher starts and breaks the nodes of a test cluster for a shell or an HTTP server. It does nothing by itself: it lists
// how long a fault should last, but never ends one. Package launcher tests the real launcher.
type shellLauncher struct {
	*testcluster.Cluster
	conn         *client.Conn // a client that asks this launcher about the nodes, as the one of `dmalloc up` does
	incarnations map[message.NodeID]uint64
	starting     chan struct{} // a lock that virtual time can wait for, because `revive` starts several nodes at once

	mu      sync.Mutex
	states  map[message.NodeID]string
	returns map[message.NodeID]time.Duration
	faults  faults.Set
}

func newShellLauncher(t testing.TB, nodes int, options ...testcluster.Option) *shellLauncher {
	t.Helper()
	l := &shellLauncher{starting: make(chan struct{}, 1), incarnations: map[message.NodeID]uint64{}, states: map[message.NodeID]string{}, returns: map[message.NodeID]time.Duration{}}
	l.Cluster = testcluster.Start(t, testcluster.Config{Nodes: nodes, Options: options, Node: func(c *node.Config) {
		c.Incarnation, c.Version = l.incarnations[c.ID], "v1"
		c.Join = c.Incarnation > 0
	}})
	for id := range l.Nodes {
		l.states[id] = "alive"
	}
	d := testcluster.Must[*message.Directory](t)(l.Heap().Directory(t.Context()))
	l.conn = testcluster.Must[*client.Conn](t)(client.Connect(d, 0, l.processes, l.Faults, l.Options()))
	t.Cleanup(func() { _ = l.conn.Close() })
	return l
}

func (l *shellLauncher) processes(context.Context) (all []client.Node, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(l.states)) {
		all = append(all, client.Node{ID: id, State: l.states[id]})
	}
	return all, nil
}

// change gives a node a new state. It fails with code if the node is in the state unless.
func (l *shellLauncher) change(id message.NodeID, to, unless string, code message.Code) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch l.states[id] {
	case "":
		return message.Errorf(message.NoSuchNode, "node %s does not exist", id)
	case unless:
		return message.Errorf(code, "node %s is already %s", id, unless)
	}
	l.states[id] = to
	delete(l.returns, id)
	return nil
}

func (l *shellLauncher) Kill(_ context.Context, id message.NodeID) error {
	err := l.change(id, "dead", "dead", message.AlreadyDead)
	if err == nil {
		l.Cluster.Kill(id)
	}
	return err
}

func (l *shellLauncher) FailPower(_ context.Context, id message.NodeID, _ bool) error {
	err := l.change(id, "dead", "dead", message.AlreadyDead)
	if err == nil {
		l.PowerOff(rand.New(rand.NewPCG(1, 1)), id)
	}
	return err
}

func (l *shellLauncher) FailPowerAll(ctx context.Context, off time.Duration) error {
	running := slices.Sorted(maps.Keys(l.Nodes))
	l.PowerOff(rand.New(rand.NewPCG(1, 1)), running...)
	time.Sleep(off)
	for _, id := range running {
		l.Restart(id)
	}
	for _, id := range running {
		if err := l.Nodes[id].Ready(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (l *shellLauncher) Revive(ctx context.Context, id message.NodeID, wipe bool, _ func(string)) error {
	if err := l.change(id, "alive", "alive", message.AlreadyAlive); err != nil {
		return err
	}
	if wipe {
		l.incarnations[id]++
		if err := os.RemoveAll(l.Dir(id)); err != nil {
			return err
		}
		if err := l.Heap().RPC.Change(ctx, message.RETIRE, message.Node{ID: id, Incarnation: l.incarnations[id]}); err != nil {
			return err
		}
	}
	l.starting <- struct{}{}
	n := l.Restart(id)
	<-l.starting
	err := n.Ready(ctx)
	if err == nil {
		l.Wait("the client to connect again", func() bool {
			_, err := l.conn.Ask(ctx, id, message.New(message.STATUS))
			return err == nil || ctx.Err() != nil
		})
	}
	return err
}

func (l *shellLauncher) Pause(_ context.Context, id message.NodeID) error {
	err := l.change(id, "paused", "dead", message.AlreadyDead)
	if err == nil {
		l.Host(id).Stall(true)
	}
	return err
}

func (l *shellLauncher) Resume(_ context.Context, id message.NodeID) error {
	err := l.change(id, "alive", "alive", message.AlreadyAlive)
	if err == nil {
		l.Host(id).Stall(false)
	}
	return err
}

func (l *shellLauncher) Return(_ context.Context, id message.NodeID, after time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.returns[id] = after
	return nil
}

func (l *shellLauncher) AddNode(_ context.Context, host string, progress func(string)) (client.Node, error) {
	if host == "nowhere" {
		return client.Node{}, message.Errorf(message.InvalidArgument, "host nowhere has no free slot")
	}
	progress("the node is starting")
	s := l.Join(rand.Uint64()).Status()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.states[s.ID] = "alive"
	host, zone, _ := strings.Cut(host, " zone=")
	return client.Node{ID: s.ID, State: "alive", Address: s.Address, Host: host, Zone: zone}, nil
}

func (l *shellLauncher) RemoveNode(ctx context.Context, id message.NodeID, progress func(string)) (client.Removal, error) {
	d, err := l.conn.Directory(ctx)
	if err == nil {
		_, err = ring.CheckRemoval(d, id, func(id message.NodeID) bool { return l.Nodes[id] != nil }, nil)
	}
	if err == nil {
		err = membership.Dismiss(ctx, l.Heap().RPC, id)
	}
	if err != nil {
		return client.Removal{}, err
	}
	r := ring.Removal(d, id)
	progress(r.Text)
	l.Wait("the node to leave", func() bool { return membership.Gone(ctx, l.Heap().RPC, id) == nil })
	l.Stop(id)
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.states, id)
	return client.Removal{Node: id, Done: true, Of: r.Of, Note: r.Note}, nil
}

func (l *shellLauncher) Fault(_ context.Context, words string, lasts time.Duration) (client.Fault, error) {
	f, err := faults.Parse(strings.Fields(words), l.Settings.Nodes)
	if err != nil {
		return client.Fault{}, err
	}
	if lasts > 0 {
		f.Until = time.Time{}.Add(lasts) // this launcher's clock stands still at the zero time
	}
	l.changeFaults(func() { f, err = l.faults.Add(f) })
	return health.FaultOf(f, time.Time{}), err
}

func (l *shellLauncher) Heal(_ context.Context, words string) (ended []client.Fault, _ error) {
	choice, err := faults.ParseChoice(strings.Fields(words))
	if err != nil {
		return nil, err
	}
	l.changeFaults(func() {
		for _, f := range l.faults.Heal(choice) {
			ended = append(ended, health.FaultOf(f, time.Time{}))
		}
	})
	if choice.ID != 0 && ended == nil {
		return nil, message.Errorf(message.InvalidArgument, "fault %d does not exist", choice.ID)
	}
	return ended, nil
}

func (l *shellLauncher) changeFaults(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	for id, n := range l.Nodes {
		view := l.faults.For(id, l.Settings.Nodes)
		view.DiskFull, view.DiskSlow = false, 0 // a full disk ends the process, and a slow one sleeps while it holds a mutex
		n.SetFaults(view)
	}
}

func (l *shellLauncher) Faults(context.Context) (all []client.Fault, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(l.states)) {
		if kind := map[string]string{"dead": "kill", "paused": "pause"}[l.states[id]]; kind != "" {
			all = append(all, client.Fault{Kind: kind, Fault: kind + " " + id.String(), LeftMS: l.returns[id].Milliseconds()})
		}
	}
	for _, f := range l.faults.List() {
		all = append(all, health.FaultOf(f, time.Time{}))
	}
	return all, nil
}

// Corrupt reports damage, but does none.
func (l *shellLauncher) Corrupt(_ context.Context, id message.NodeID, seed uint64) (client.Damage, error) {
	if l.Nodes[id] != nil {
		return client.Damage{}, message.Errorf(message.AlreadyAlive, "node %s is alive", id)
	}
	return client.Damage{Seed: max(seed, 5), Flips: []client.Flip{{File: "raft/a.log", Offset: 7, Bit: 3}}}, nil
}

// Monkey echoes a request to start, and otherwise reports a run that never happened.
func (l *shellLauncher) Monkey(_ context.Context, q message.MonkeyRequest) (message.Monkey, error) {
	switch {
	case q.At == "everybody":
		return message.Monkey{}, message.Errorf(message.InvalidArgument, "a monkey cannot aim at everybody")
	case q.Do == message.MonkeyStart:
		return message.Monkey{Running: true, Seed: q.Seed, EveryMS: q.EveryMS, At: q.At, TookMS: q.ForMS, Text: string(q.Do) + " " + q.Faults, Kinds: map[string]int{}, Script: []string{}}, nil
	}
	return message.Monkey{Running: q.Do != message.MonkeyStop, Seed: 7, EveryMS: 2000, TookMS: 9000, Kinds: map[string]int{"kill": 2}, Faults: 2, Elections: 3, LongestMS: 400, Verified: 1,
		Text:   "2 faults in 9s, 3 elections, longest without a leader 0.4 s; all owners agree",
		Script: []string{"sleep 0.5", "kill 2 --for 1s", "sleep 4", "kill 1 --for 1s"}}, nil
}

// shellRunAlone is testcluster.Run for a test that changes the working directory or the environment, and so cannot run in parallel.
// The test starts in an empty directory.
func shellRunAlone(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t)
	})
}
