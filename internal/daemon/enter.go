package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/client/admin"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/server/cluster/discovery"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

const (
	firstPause   = 20 * time.Millisecond // between surveys; it doubles while nothing changes
	longestPause = 250 * time.Millisecond
	connectTime  = 10 * time.Second // about ten round trips, which may take 600 ms each
)

// enter creates or joins a cluster for an empty node, by the rules of package founding. It has no time limit.
func (s *standalone) enter(ctx context.Context) error {
	address := s.ports.messages.Addr().String()
	asked := s.Settings
	asked.Nodes = len(s.Peers)
	settings, err := asked.NewSettings()
	if err != nil {
		return err
	}
	if s.guard != nil && s.Node.Certs == "" && len(s.guard.Keys()) == 0 {
		return message.Errorf(message.InvalidArgument, "every token in --token-file has a role or scopes that limit it, so the nodes cannot authenticate each other; add a token on a line of its own, or use --certs")
	}
	own, id, err := s.provisional(message.NodeID(slices.Index(s.Peers, address)))
	if err != nil {
		return err
	}
	if err := s.me.save(s.Node.Dir); err != nil { // DAEMON1
		return err
	}
	self := founding.Report{Nonce: s.me.Key, Peers: s.Peers, Settings: settings, Site: message.Site{Zone: s.Node.Zone, Host: s.Host}}
	l, err := s.openLobby(self, id, own)
	if err != nil {
		return Failure{fmt.Errorf("listen for peers: %w", err)}
	}
	defer l.close()

	prober := discovery.Prober{TLS: own.TLS(), Guard: s.guard, Keys: s.keys()}
	waiting, pause := progress{s: s}, firstPause
	for {
		now := prober.Survey(ctx, s.Peers)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		step := founding.Next(self, address, now)
		switch step.Action {
		case founding.Found, founding.Adopt:
			s.me.ID, s.me.Record = step.ID, step.Record
			for id, f := range step.Record.Founders {
				s.me.Nodes = append(s.me.Nodes, message.Node{ID: message.NodeID(id), Address: f.Address})
			}
			s.Log.Info("founded a new cluster", "cluster", s.me.Settings.Cluster, "node", s.me.ID, "nodes", len(step.Record.Founders))
			return s.me.save(s.Node.Dir)
		case founding.Join:
			err := s.rejoin(ctx, self, now, step.Via, own)
			if err == nil || message.CodeOf(err) == message.InvalidArgument {
				return err
			}
			step.Why = fmt.Sprintf("cannot join cluster %s yet: %v", step.Via.Report.Cluster, err)
		}
		if step.Why != waiting.last {
			pause = firstPause
		}
		l.step.Store(&step)
		waiting.report(step.Why, step.Conflict)
		if !wait.Sleep(ctx, pause) {
			return ctx.Err()
		}
		pause = min(2*pause, longestPause)
	}
}

// keys returns what the node presents to guarded peers, besides the keys of its own guard.
func (s *standalone) keys() []auth.Key {
	if s.Token == "" {
		return nil
	}
	return []auth.Key{auth.KeyOf(s.Token)}
}

// errNoMajority has no detail that varies, so that the log need not repeat it.
var errNoMajority = errors.New("the cluster's directory (company 0) has no majority; start the other nodes, or rescue the remaining data with `dmalloc snap salvage` if most disks are lost")

// rejoin makes one attempt to enter the cluster that via belongs to, as a new incarnation or as a new node.
func (s *standalone) rejoin(ctx context.Context, self founding.Report, now founding.Survey, via founding.Answer, own client.Options) error {
	dialing, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	if err := s.followGuard(dialing, via.Address, own); err != nil {
		return err
	}
	c, err := client.DialWith(dialing, via.Address, own)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel = context.WithTimeout(ctx, admin.Timeout(c.AdminClient))
	defer cancel()
	d, err := c.ForNodes.Decided(ctx) // an incarnation must never be used twice, so a cached directory will not do
	if err != nil {
		return errNoMajority
	}
	id, why := founding.Claim(self, s.ports.messages.Addr().String(), now, via.Report.Record, d)
	switch {
	case why != "":
		return errors.New(why)
	case id == message.NoNode:
		return s.admit(ctx, c, d, via.Report.Record)
	}
	lost := *d.Node(id)
	me := s.me
	me.ID, me.Incarnation, me.Memory = id, lost.Incarnation+1, lost.Memory
	me.adopt(d, via.Report.Record)
	if _, err := s.settingsFor(me); err != nil { // before the old files become invalid
		return err
	}
	if s.found, err = s.retire(ctx, d, via.Report.Node.ID, me); err != nil {
		return err
	}
	s.me = me
	s.Log.Warn("the data directory is empty, so this node rejoins as a new incarnation and copies its data from the others", "node", id, "incarnation", me.Incarnation)
	return s.me.save(s.Node.Dir)
}

// retire records in the directory that a node has lost its disk, and returns the directory after that. Only nodes may do
// so, so it connects as the new incarnation. If it is interrupted, the next attempt skips an incarnation, which is harmless.
func (s *standalone) retire(ctx context.Context, d *message.Directory, via message.NodeID, me membership) (*message.Directory, error) {
	own, err := s.certificate(me.ID)
	if err != nil {
		return nil, err
	}
	number, _ := strconv.ParseUint(d.Settings.Cluster, 16, 64) // peers refuse 0
	t, err := transport.New(transport.Config{Self: me.ID, Cluster: number, Incarnation: me.Incarnation, TLS: client.Options{Certs: own}.TLS(), Guard: s.guard, Keys: s.keys()})
	if err != nil {
		return nil, err
	}
	defer t.Close()
	heap, err := client.New(client.Config{Carrier: t, Home: via, Directory: d})
	if err != nil {
		return nil, err
	}
	defer heap.StopBackground()
	if err := heap.Change(ctx, message.RETIRE, message.Node{ID: me.ID, Incarnation: me.Incarnation}); err != nil {
		return nil, fmt.Errorf("record in the directory that node %s lost its files: %w", me.ID, err)
	}
	return heap.Decided(ctx)
}
