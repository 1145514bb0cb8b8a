package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	requests "dmalloc/internal/client/membership"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/server/cluster/discovery"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

const (
	joinTime  = 30 * time.Second // for a cluster to answer and to admit a new node
	checkTime = 2 * time.Second  // for a cluster to answer a node that has joined it before
)

// join handles --join. A new node must be admitted. A member only checks that the cluster is still its own and copies
// its settings. If no node answers, the member starts with its stored settings (DAEMON3).
//
// The outcome is in s.me, this node's membership, and in s.found, the directory with which the node then starts.
func (s *standalone) join(ctx context.Context) error {
	member := s.me.ID != message.NoNode
	timeout := joinTime
	preferred := message.NodeID(0) // whose certificate to use; a new node has no ID yet, and any node's certificate will do
	if member {
		timeout = checkTime
		preferred = s.me.ID
	}
	// own holds the options for connecting: a token, and a certificate, if possible that of the node preferred.
	own, _, err := s.provisional(preferred)
	if err != nil {
		return err
	}

	short, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, address, err := s.connect(short, own)
	if err != nil {
		if !member || message.CodeOf(err) == message.Forbidden { // a refusal of its credentials is not an unreachable peer
			return err
		}
		s.Log.Info("no cluster node is reachable; starting with the stored settings", "error", err)
		if s.me.Guarded && s.guard == nil { // the cluster requires tokens, and this node can get them only from a peer
			return s.awaitGuard(ctx)
		}
		return nil
	}
	defer c.Close()
	if err := s.followGuard(short, address, own); err != nil { // require tokens if the cluster does
		return err
	}

	// After an error, d is the directory that came with the connection. That is enough for a member, but not for a new node.
	d, err := c.Directory(short)
	if !member {
		if err != nil {
			return err
		}
		prober := discovery.Prober{TLS: own.TLS(), Guard: s.portGuard(), Keys: s.keys()}
		answer := prober.Probe(short, address) // the directory lacks how the cluster was founded
		if answer.Report == nil || answer.Report.Record == nil {
			return message.Errorf(message.Unavailable, "join the cluster at %s: the node did not describe its cluster (%s); try again", address, answer.Failure)
		}
		if err := s.admit(short, c, d, answer.Report.Record); err != nil {
			return fmt.Errorf("join the cluster at %s: %w", address, err)
		}
		return nil
	}

	// A member checks that it still belongs to this cluster.
	if s.me.Settings.Cluster != d.Settings.Cluster {
		return message.Errorf(message.InvalidArgument,
			"%s belongs to node %s of cluster %s, but the node at %s is in cluster %s; choose another directory, or join through a node of the original cluster",
			s.Node.Dir, s.me.ID, s.me.Settings.Cluster, address, d.Settings.Cluster)
	}
	if n := d.Node(s.me.ID); n != nil && n.Gone {
		return s.removedError()
	}
	s.me.follow(d)
	s.found = d
	return nil
}

// connect tries the addresses of --join, and then those that were known at the last start. It also returns the address of the node
// that answered. If both attempts fail, it returns the error of the first.
func (s *standalone) connect(ctx context.Context, own client.Options) (*client.Conn, string, error) {
	c, address, err := s.Connect(ctx, strings.Join(s.Join, ","), own)
	if err != nil && len(s.me.Known) > 0 {
		knownConn, knownAddress, knownErr := s.Connect(ctx, strings.Join(s.me.Known, ","), own)
		if knownErr == nil {
			return knownConn, knownAddress, nil
		}
	}
	return c, address, err
}

// admit asks the directory to assign this node a new ID.
func (s *standalone) admit(ctx context.Context, c *client.Conn, d *message.Directory, record *founding.Record) error {
	// The checks below need the ID, so predict it: the next unused one, unless an earlier attempt was already admitted.
	me := s.me
	me.ID = message.NodeID(len(d.Nodes))
	me.Memory = s.Settings.Memory
	hasOurKey := func(n message.Node) bool { return n.Key == me.Key } // Key is the data directory's nonce
	if i := slices.IndexFunc(d.Nodes, hasOurKey); i >= 0 {
		me.ID = d.Nodes[i].ID
	}
	me.adopt(d, record)

	// IDs are never reused, so refuse what is known to fail before taking one.
	if _, err := s.settingsFor(me); err != nil {
		return err
	}
	if _, err := s.certificate(me.ID); err != nil {
		return err
	}

	if err := s.me.save(s.Node.Dir); err != nil { // store the nonce first, so that a retry after a crash gets the same ID (DAEMON1)
		return err
	}
	var err error
	me.ID, err = requests.Admit(ctx, c.RPC, message.Node{
		ID:     message.NoNode,
		Host:   s.Host,
		Zone:   s.Node.Zone,
		Memory: me.Memory,
		Key:    me.Key,
	})
	if err != nil {
		return err
	}
	s.found, err = c.Directory(ctx)
	if err != nil {
		return err
	}

	s.me = me
	s.Log.Info("joined the cluster as a new node", "cluster", me.Settings.Cluster, "node", me.ID)
	return s.me.save(s.Node.Dir)
}

// adopt copies the cluster's founding record and current settings into m.
func (m *membership) adopt(d *message.Directory, record *founding.Record) {
	m.Record = *record
	m.follow(d)
}

// follow copies the settings that may change at each start from a member's directory.
func (m *membership) follow(d *message.Directory) {
	m.Settings.ReplaceAfter = d.Settings.ReplaceAfter
	m.Settings.Cache = d.Settings.Cache
	m.Settings.WriteBack = d.Settings.WriteBack
	m.Settings.Runs = d.Settings.Runs
	m.Settings.Acks = d.Settings.Acks
}

// followGuard makes this node require tokens if and only if the node at address does. A node that required none would let
// callers bypass the cluster's tokens, and a node that required them in an open cluster would reject its own peers.
//
// A peer shares its tokens (peer.Guard) only with a caller of its own Unix user. Any other node needs --token-file.
func (s *standalone) followGuard(ctx context.Context, address string, own client.Options) error {
	if own.Certs != nil { // certificates, not tokens, protect the message port
		return nil
	}

	t, err := transport.New(transport.Config{Self: message.NoNode, Keys: s.keys()})
	if err != nil {
		return err
	}
	defer t.Close()

	peer, err := t.Identify(ctx, address)
	switch {
	case err != nil:
		return err
	case !peer.Guarded: // the cluster requires no tokens
		if s.guard != nil {
			s.Log.Warn("the cluster has no tokens, so --token-file applies only to this node's HTTP port; start the cluster with --token-file to use tokens on the message ports")
		}
		s.guard = nil
		s.me.Guarded = false
		return cmp.Or(s.Node.CheckProxy(), s.checkPeerUser(ctx, address)) // before the cluster counts on this node
	case peer.Guard == nil && len(s.guard.Keys()) == 0: // the peer shares none, and this node has none with full access
		return message.Errorf(message.InvalidArgument, "the cluster at %s requires a token, because it runs as another Unix user or on another machine; pass a copy of its token file with --token-file (the file must contain a token with full access)", address)
	}

	// Accept both this node's own tokens and the peer's. A node without a token file also uses the peer's for HTTP.
	tokens := slices.Concat(s.Node.Tokens, peer.Guard.Tokens())
	s.guard = auth.NewGuard(tokens)
	s.me.Guarded = true
	if s.Node.Tokens == nil {
		s.Node.Tokens = peer.Guard.Tokens()
	}
	return nil
}

// checkPeerUser refuses to join a cluster without tokens whose nodes this one would not admit. The cluster would otherwise gain a
// member that it cannot reach, as when root adds a node to another user's cluster.
func (s *standalone) checkPeerUser(ctx context.Context, address string) error {
	t, err := transport.New(transport.Config{Self: message.NoNode, Guard: s.portGuard()})
	if err != nil {
		return err
	}
	defer t.Close()

	_, err = t.Identify(ctx, address)
	if errors.Is(err, auth.ErrOtherListener) {
		return message.Errorf(message.InvalidArgument,
			"the cluster at %s has no tokens and is not known to run as this Unix user, so this node would not admit its nodes; run this node as the cluster's user, or pass --insecure",
			address)
	}
	return err
}

// awaitGuard waits until it can fetch the cluster's tokens from a peer (DAEMON4).
func (s *standalone) awaitGuard(ctx context.Context) error {
	if s.Node.Certs != "" {
		return nil // certificates protect the message port, so no tokens are needed
	}

	waiting := progress{s: s}
	for {
		for _, address := range slices.Concat(s.seeds(), s.me.Known) {
			if address == s.ports.messages.Addr().String() {
				continue
			}
			err := s.followGuard(ctx, address, client.Options{})
			if message.CodeOf(err) != message.Unavailable { // the peer is up, so its answer decides
				return err // nil if the peer has shared its tokens
			}
		}

		const conflict = false // nothing is misconfigured, so this is logged as information
		waiting.report("the cluster requires tokens, and no peer is up to share them; --token-file lets this node start first", conflict)
		if !wait.Sleep(ctx, surveyBackoff.Max) {
			return ctx.Err()
		}
	}
}
