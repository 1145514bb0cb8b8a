package discovery

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const exchangeTimeout = time.Second

// roundBackoff separates the rounds, so that the first ones follow each other quickly.
var roundBackoff = backoff.Exponential{First: 50 * time.Millisecond, Max: time.Second}

// Peers is what a node without a launcher knows about the others when it starts.
type Peers struct {
	Seeds []string       // addresses at which members may listen
	Known []message.Node // the table of the last run
	// Store saves the table for the next start. It is called from one goroutine.
	Store func([]message.Node) error
}

// Config is what the service needs besides its host.
type Config struct {
	Peers  *Peers          // nil if a launcher says where the nodes are; the service then only answers
	Record founding.Record // how the cluster was founded; sent to nodes that ask
	Prober Prober

	Self     message.Node              // this start of this node
	Admitted func() bool               // whether the directory knows of this start
	Away     func(message.NodeID) bool // whether the failure detector does not know a node to be alive
	Apply    func([]message.Node)      // makes the node dial these addresses
	Learn    func(*message.Directory)  // applies a directory, unless it is older than the node's
}

// Service maintains the table of addresses. For each node, the table has the address of the latest start that is known. A
// start is one process of a node, identified by its incarnation and boot number.
type Service struct {
	host service.Host
	cfg  Config

	mu      sync.Mutex // guards what follows, and orders the calls of Apply
	table   table
	unsaved bool            // the table has changed since save last stored it
	foreign map[string]bool // addresses of other clusters' nodes, which have been logged

	notified map[message.NodeID]bool // nodes that know this node's address; only Run uses it
	turn     int                     // counts the rounds, to take the members in turn; only Run uses it
}

// New returns the service.
func New(host service.Host, cfg Config) *Service {
	s := &Service{host: host, cfg: cfg, table: table{}, foreign: map[string]bool{}, notified: map[message.NodeID]bool{}}
	s.table.merge([]message.Node{cfg.Self}, true) // true: this node knows its own address first-hand
	return s
}

// Service returns the handler and the loop.
func (s *Service) Service() service.Service {
	svc := service.Service{Name: "discovery", Handlers: map[message.Op]service.Handler{message.PEER: s.handle}}
	if s.cfg.Peers != nil {
		svc.Run = s.run
	}
	return svc
}

// handle answers PEER, and merges the sender's table.
func (s *Service) handle(m *message.Message, reply service.Reply) {
	var theirs []message.Node
	// Only members send a table (DISCOVERY2); a probe comes from a client.
	// The argument seen is false, because the entries are second-hand.
	if m.Source != message.NoNode && json.Unmarshal(m.Data, &theirs) == nil {
		s.merge(theirs, false)
	}

	// The reply has both this node's table and the addresses that the directory has recorded.
	recorded := table{}
	recorded.merge(s.host.Directory().Nodes, false)
	a := m.Answer(message.Done, "")
	a.Data = message.JSON(founding.Report{
		Cluster:  s.cfg.Record.Settings.Cluster,
		Node:     s.cfg.Self,
		Record:   &s.cfg.Record,
		Known:    s.current(),
		Recorded: recorded.list(),
	})
	reply(a)
}

// merge adds entries to the table, and applies the table if it has changed. seen says that this node has just reached those nodes
// at these addresses, so that they also replace entries for the same start.
func (s *Service) merge(nodes []message.Node, seen bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.table.merge(nodes, seen) {
		s.unsaved = true
		s.cfg.Apply(s.table.list())
	}
}

// current merges the directory's addresses into the table, and returns the table.
func (s *Service) current() []message.Node {
	s.merge(s.host.Directory().Nodes, false)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.table.list()
}

// run is the service's loop. It looks for the other nodes while one is away, or the directory has not recorded this start.
func (s *Service) run() {
	ctx := s.host.Context()
	s.merge(s.cfg.Peers.Known, false)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for pause := roundBackoff.First; ; pause = roundBackoff.Next(pause) {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}

		known := s.current()
		away := func(n message.Node) bool { return s.cfg.Away(n.ID) }
		if !s.cfg.Admitted() || slices.ContainsFunc(s.host.Directory().Present(), away) {
			s.round(ctx, known)
		}
		s.save()

		timer.Reset(pause)
		if pause == roundBackoff.Max { // align the timer with the node's others, so that an idle node wakes less often
			timer.Reset(coalesce.Until(pause))
		}
	}
}

// round makes one attempt to find the other nodes, and to tell them this node's address. known is the table. It uses two kinds of
// request, which run in parallel:
//
//   - An exchange goes to a member, by its ID. Each side merges the other's table, so the member learns this node's address.
//   - A probe goes to an address, and asks who listens there. If that is a member, an exchange with it follows.
//
// It probes the seeds and the addresses in the table, except those that are claimed. An address is claimed if it is this node's
// own, or that of a live member which has already answered an exchange.
func (s *Service) round(ctx context.Context, known []message.Node) {
	unclaimed := map[string]bool{} // the addresses to probe; the claimed ones are removed below
	for _, address := range s.cfg.Peers.Seeds {
		unclaimed[address] = true
	}
	var live []message.Node
	for _, n := range known {
		switch {
		case n.Gone || n.Address == "":
		case s.cfg.Away(n.ID):
			unclaimed[n.Address] = true
		default:
			live = append(live, n)
		}
	}

	var (
		tasks    sync.WaitGroup
		mu       sync.Mutex       // guards notified
		notified []message.NodeID // the members that have answered an exchange in this round
	)
	exchange := func(id message.NodeID) {
		if s.exchange(ctx, id) {
			mu.Lock()
			defer mu.Unlock()
			notified = append(notified, id)
		}
	}

	// Exchange tables with each live member that does not know this node's address yet, and with one other member in turn.
	s.turn++
	for i, n := range live {
		if n.ID == s.cfg.Self.ID {
			delete(unclaimed, n.Address)
			continue
		}
		// Being alive is not enough to claim an address, because the member may be heard over a connection that it has dialed.
		if s.notified[n.ID] {
			delete(unclaimed, n.Address)
		}
		if !s.notified[n.ID] || i == s.turn%len(live) {
			tasks.Go(func() { exchange(n.ID) })
		}
	}
	for address := range maps.Keys(unclaimed) {
		tasks.Go(func() {
			if id, found := s.probe(ctx, address); found {
				exchange(id)
			}
		})
	}

	tasks.Wait()
	for _, id := range notified {
		s.notified[id] = true
	}
}

// probe identifies the node at an address. If it is a member, probe adds it to the table and fetches its directory.
func (s *Service) probe(ctx context.Context, address string) (id message.NodeID, found bool) {
	answer := s.cfg.Prober.Probe(ctx, address)
	r := answer.Report
	switch {
	case r == nil:
		s.host.Log().Debug("no reply from a peer address", "address", address, "error", answer.Failure)
		return 0, false
	case r.Cluster == "": // it has no cluster yet
		return 0, false
	case r.Cluster == s.cfg.Record.Settings.Cluster && r.Node.ID == s.cfg.Self.ID: // it is this node itself
		return 0, false
	case r.Cluster != s.cfg.Record.Settings.Cluster: // DISCOVERY2
		s.mu.Lock()
		defer s.mu.Unlock()
		if !s.foreign[address] {
			s.foreign[address] = true
			s.host.Log().Error("a peer address leads to another cluster; check --peers and the data directories", "address", address, "its_cluster", r.Cluster, "cluster", s.cfg.Record.Settings.Cluster)
		}
		return 0, false
	}

	member := r.Node
	member.Address = address // it is known to work from here
	s.merge([]message.Node{member}, true)

	// Fetch the member's directory if it is newer. This node's own may be so old that it lists none of the present members.
	m := message.New(message.DIRECTORY)
	m.Epoch = s.host.Directory().Epoch
	var d message.Directory
	a := s.ask(ctx, member.ID, m)
	received := a != nil && a.Status == message.Done && json.Unmarshal(a.Data, &d) == nil
	if received && d.Epoch > m.Epoch {
		s.cfg.Learn(&d)
	}
	return member.ID, true
}

// exchange sends the table to a member and merges the member's table. It reports whether the member replied.
func (s *Service) exchange(ctx context.Context, id message.NodeID) bool {
	m := message.New(message.PEER)
	m.Data = message.JSON(s.current())
	a := s.ask(ctx, id, m)
	var r founding.Report
	if a != nil && a.Status == message.Done && json.Unmarshal(a.Data, &r) == nil {
		s.merge(r.Known, false)
	}
	return a != nil && a.Status == message.Done
}

// ask sends one request to a member. It returns nil if there is no reply in time.
func (s *Service) ask(ctx context.Context, id message.NodeID, m *message.Message) *message.Message {
	ctx, cancel := wait.Within(ctx, exchangeTimeout)
	defer cancel()
	a, _ := s.host.Heap().RPC.AskNode(ctx, id, m) // the next round asks again
	return a
}

// save stores the table for the next start, if it has changed.
func (s *Service) save() {
	s.mu.Lock()
	unsaved := s.unsaved
	nodes := s.table.list()
	s.unsaved = false
	s.mu.Unlock()
	if !unsaved {
		return
	}
	if err := s.cfg.Peers.Store(nodes); err != nil { // the seeds still work, and the next change tries again
		s.host.Log().Warn("failed to save the addresses of the other nodes", "error", err)
	}
}
