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
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/server/cluster/discovery"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

const connectTime = 10 * time.Second // to connect to a member: about ten round trips, which may take 600 ms each

// surveyBackoff separates the surveys. It starts over when something changes.
var surveyBackoff = backoff.Exponential{First: 20 * time.Millisecond, Max: 250 * time.Millisecond}

// enter creates or joins a cluster for an empty node that was started with --peers. It surveys the peers again and again, and
// lets founding.Next decide from their answers whether to wait, to become a founder, or to join a cluster that already exists.
// Meanwhile a lobby answers the peers' own surveys. enter has no time limit.
func (s *standalone) enter(ctx context.Context) error {
	address := s.ports.messages.Addr().String()
	asked := s.Settings // what the flags ask for; the founders are the listed peers
	asked.Nodes = len(s.Peers)
	settings, err := asked.NewSettings()
	if err != nil {
		return err
	}

	// Without certificates, nodes authenticate each other with a token that has full access. The guard's Keys has only those.
	tokensOnly := s.guard != nil && s.Node.Certs == ""
	if tokensOnly && len(s.guard.Keys()) == 0 {
		return message.Errorf(message.InvalidArgument, "every token in --token-file has a role or scopes that limit it, so the nodes cannot authenticate each other; add a token on a line of its own, or use --certs")
	}
	// The node has no ID yet, so it introduces itself with any certificate that it has. It prefers the certificate for its position
	// in the list, because that will be its ID if it becomes a founder. own holds the chosen certificate and the token, and id is
	// the node that the certificate names.
	position := slices.Index(s.Peers, address)
	own, id, err := s.provisional(message.NodeID(position))
	if err != nil {
		return err
	}
	if err := s.me.save(s.Node.Dir); err != nil { // the nonce must be on disk before a peer sees it (DAEMON1)
		return err
	}

	self := founding.Report{
		Nonce:    s.me.Key,
		Peers:    s.Peers,
		Settings: settings,
		Site:     message.Site{Zone: s.Node.Zone, Host: s.Host},
	}
	lobby, err := s.openLobby(self, id, own)
	if err != nil {
		return Failure{fmt.Errorf("listen for peers: %w", err)}
	}
	defer lobby.close()

	// Survey the peers until their answers allow this node to found or join a cluster.
	prober := discovery.Prober{TLS: own.TLS(), Guard: s.portGuard(), Keys: s.keys()}
	waiting := progress{s: s} // logs what the node waits for
	pause := surveyBackoff.First
	for {
		survey := prober.Survey(ctx, s.Peers)
		if ctx.Err() != nil {
			return ctx.Err()
		}

		step := founding.Next(self, address, survey)
		switch step.Action {
		case founding.Found, founding.Adopt: // it creates the cluster, or another founder has created it with this node in it
			return s.becomeFounder(step)
		case founding.Join:
			err := s.rejoin(ctx, self, survey, step.Via, own)
			if err == nil || message.CodeOf(err) == message.InvalidArgument { // a retry cannot fix the configuration
				return err
			}
			step.Why = fmt.Sprintf("cannot join cluster %s yet: %v", step.Via.Report.Cluster, err)
			step.Conflict = message.CodeOf(err) == message.Unsupported // the cluster is too old, which only an operator can change
		}

		if step.Why != waiting.last { // something has changed, so ask again soon
			pause = surveyBackoff.First
		}
		lobby.step.Store(&step) // the lobby's answers now reflect this survey
		waiting.report(step.Why, step.Conflict)
		if !wait.Sleep(ctx, pause) {
			return ctx.Err()
		}
		pause = surveyBackoff.Next(pause)
	}
}

// becomeFounder saves this node's membership in the new cluster that step describes.
func (s *standalone) becomeFounder(step founding.Step) error {
	s.me.ID = step.ID
	s.me.Record = step.Record // how the cluster was founded: its settings and its founders
	for id, f := range step.Record.Founders {
		s.me.Nodes = append(s.me.Nodes, message.Node{ID: message.NodeID(id), Address: f.Address})
	}
	s.Log.Info("founded a new cluster", "cluster", s.me.Settings.Cluster, "node", s.me.ID, "nodes", len(step.Record.Founders))
	return s.me.save(s.Node.Dir)
}

// portGuard returns the guard for the node's connections: that of its tokens or, without any, of its Unix user.
func (s *standalone) portGuard() *auth.Guard { return s.guard.OrOwner(s.Node.Insecure) }

// keys returns the keys that the node presents to peers that require a token, besides the keys of its own guard.
func (s *standalone) keys() []auth.Key {
	if s.Token == "" {
		return nil
	}
	return []auth.Key{auth.KeyOf(s.Token)}
}

// errNoMajority has a constant text, so that the log can suppress its repetitions.
var errNoMajority = errors.New("the cluster's directory (company 0) has no majority; start the other nodes, or rescue the remaining data with `dmalloc snap salvage` if most disks are lost")

// rejoin makes one attempt to enter an existing cluster, through the member whose answer to the survey is via:
//
//   - A member of the cluster last had this node's address. Then this node is that member after the loss of its disk. It keeps the
//     ID, and becomes the next incarnation.
//   - Otherwise this node is new, and joins under a new ID.
func (s *standalone) rejoin(
	ctx context.Context,
	self founding.Report,
	survey founding.Survey,
	via founding.Answer,
	own client.Options,
) error {
	dialCtx, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	if err := s.followGuard(dialCtx, via.Address, own); err != nil { // require tokens if the cluster does
		return err
	}
	c, err := client.DialWith(dialCtx, via.Address, own)
	if err != nil {
		return err
	}
	defer c.Close()

	ctx, cancel = context.WithTimeout(ctx, admin.Timeout(c.AdminClient))
	defer cancel()
	// Decided reads the directory from a majority. A cached copy will not do, because an incarnation must never be used twice.
	d, err := c.RPC.Decided(ctx)
	if err != nil {
		return errNoMajority
	}

	// Claim returns the ID of the member whose place this node takes, NoNode if there is none, or a reason to wait.
	address := s.ports.messages.Addr().String()
	id, why := founding.Claim(self, address, survey, via.Report.Record, d)
	switch {
	case why != "":
		return errors.New(why)
	case id == message.NoNode:
		return s.admit(ctx, c, d, via.Report.Record) // asks for a new ID
	}

	// This node takes the place of one that has lost its files.
	lost := *d.Node(id)
	me := s.me
	me.ID = id
	me.Incarnation = lost.Incarnation + 1
	me.Memory = lost.Memory                      // the member keeps the capacity that the directory has for it
	me.adopt(d, via.Report.Record)               // copies the cluster's founding record and settings
	if _, err := s.settingsFor(me); err != nil { // check the settings first, because retire makes the old files invalid for good
		return err
	}
	s.found, err = s.retire(ctx, d, via.Report.Node.ID, me) // the node starts with the directory in s.found
	if err != nil {
		return err
	}

	s.me = me
	s.Log.Warn("the data directory is empty, so this node rejoins as a new incarnation and copies its data from the others",
		"node", id, "incarnation", me.Incarnation)
	return s.me.save(s.Node.Dir)
}

// retire records in the directory that node me.ID has lost its disk, and returns the updated directory. Only nodes may send that
// request, so retire connects to the node via as the new incarnation. If it is interrupted, the next attempt skips an
// incarnation number, which is harmless.
func (s *standalone) retire(
	ctx context.Context,
	d *message.Directory,
	via message.NodeID,
	me membership,
) (*message.Directory, error) {
	own, err := s.certificate(me.ID)
	if err != nil {
		return nil, err
	}

	cluster, _ := strconv.ParseUint(d.Settings.Cluster, 16, 64) // an error yields 0, which peers refuse
	t, err := transport.New(transport.Config{
		Self:        me.ID,
		Cluster:     cluster,
		Incarnation: me.Incarnation,
		TLS:         client.Options{Certs: own}.TLS(),
		Guard:       s.portGuard(),
		Keys:        s.keys(),
	})
	if err != nil {
		return nil, err
	}
	defer t.Close()

	cl := rpc.New(rpc.Config{Carrier: t, Home: via, Directory: d})
	defer cl.Stop()
	if err := cl.Change(ctx, message.RETIRE, message.Node{ID: me.ID, Incarnation: me.Incarnation}); err != nil {
		return nil, fmt.Errorf("record in the directory that node %s lost its files: %w", me.ID, err)
	}
	return cl.Decided(ctx)
}
