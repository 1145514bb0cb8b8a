package daemon

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/launcher"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/cluster/discovery"
	"dmalloc/internal/sys/localhost"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
	"dmalloc/node"
)

// Config describes a node that runs without a launcher. Exactly one of Peers and Join is set.
type Config struct {
	Peers []string // from ParsePeers: the nodes of the cluster, including this one
	Join  []string // addresses of members of a running cluster

	Listen    string // message port; "" derives it from the advertised address
	Advertise string // where the others reach the message port; "" derives it from Listen or Peers
	HTTP      string // HTTP port; "" chooses one on loopback
	Host      string // failure domain; "" derives it from the advertised address
	Drills    bool   // allow faults that can damage data

	// Node has the directories, the certificates and the HTTP options. The daemon fills in the node's identity and addresses.
	Node launcher.NodeConfig

	// Settings has the cluster's settings that were asked for. Zero fields keep their stored or default values.
	Settings launcher.Config

	// Token is a token without scopes that this node presents to others, or "".
	Token string

	// Reload receives a value when the node is to read its certificates and its token file again.
	Reload <-chan os.Signal

	// ReadTokens reads the token file. It is nil if the node has none.
	ReadTokens func() ([][]byte, error)

	// Connect reaches a cluster through one of Join, and returns the message address of the node that answered.
	Connect func(ctx context.Context, address string, o client.Options) (*client.Conn, string, error)

	// Out receives a line when the node listens, is ready, and has left the cluster.
	Out io.Writer

	// Status reports what the node is doing to a service manager. ready means that the start has finished, or that it now
	// depends on other hosts.
	Status func(text string, ready bool)
}

// standalone holds the state of a node without a launcher, from startup until it stops.
type standalone struct {
	Process
	Config
	ports ports
	guard *auth.Guard        // checks callers' tokens; nil if none are required
	found *message.Directory // fetched from a member during this start; nil if none was queried

	usesHostname bool // Host was not set, and openPorts has chosen this machine's hostname for it, as it does with --join

	mu sync.Mutex // guards me once the node runs
	me membership // which node of which cluster this is, as stored in join.json
}

// Standalone runs a node until ctx ends or the node has been removed from its cluster.
func (p Process) Standalone(ctx context.Context, cfg Config) error {
	limitThreads(cfg.Node.Spill)
	abortOnCrash()
	s := &standalone{Process: p, Config: cfg, guard: auth.NewGuard(cfg.Node.Tokens)}
	err := s.run(ctx)
	if ctx.Err() != nil && !s.me.Started {
		return nil // it was told to stop before it had ever run, as while it waited for its peers
	}
	return withoutLauncher(err) // rewords advice that names a command of the launcher
}

// run locks the data directory, opens the ports, determines the node's identity, and then runs the node.
func (s *standalone) run(ctx context.Context) (err error) {
	temporary := s.Node.Dir == ""
	dir, release, err := lockDirectory(s.Node.Dir)
	if err != nil {
		return err
	}
	defer release()
	s.Node.Dir = dir
	if warning := launcher.VolatileWarning(dir); warning != "" && !temporary { // its files may not survive a reboot
		s.Log.Warn(warning)
	}

	s.me, err = readMembership(dir)
	if err != nil {
		return err
	}
	if s.me.Removed {
		return s.removedError()
	}
	if s.me.ID != message.NoNode {
		if err := s.refuseOldPeers(ctx); err != nil {
			return err
		}
		// A member must not run from an outdated or duplicated data directory.
		if err := s.refuseCopy(ctx); err != nil {
			return err
		}
	}

	if err := s.openPorts(ctx); err != nil {
		return err
	}
	defer s.ports.close()

	// Determine the node's identity. A member that was started with --peers already has it, and may only lack the tokens that its
	// cluster requires (me.Guarded).
	switch {
	case len(s.Join) > 0:
		err = s.join(ctx)
	case s.me.ID == message.NoNode:
		err = s.enter(ctx) // founds or joins a cluster with its peers
	case s.me.Guarded && s.guard == nil:
		err = s.awaitGuard(ctx) // fetches the tokens from a peer
	}
	if err != nil {
		return err
	}

	if err := s.Node.CheckProxy(); err != nil { // only now, because the node may have got its tokens from a peer
		return err
	}
	s.me.Settings, err = s.settingsFor(s.me)
	if err != nil {
		return err
	}
	if s.usesHostname {
		// If a founder runs on this machine, use its name for the host, so that the machine counts as one failure domain.
		// Changing the name after the admission is safe: the node records its host at each start, and gets no replicas before it
		// has.
		founderHost := ownHost(ctx, s.me.Hosts, localhost.Address)
		s.Host = cmp.Or(founderHost, s.Host)
	}
	return s.serve(ctx)
}

// openPorts determines the node's addresses and its host name, and starts to listen.
func (s *standalone) openPorts(ctx context.Context) error {
	at, err := s.place(ctx)
	if err != nil {
		return err
	}
	s.Node.Listen = at.listen
	s.Node.HTTPListen = at.http
	if err := s.Node.Guarded(); err != nil { // refuses a non-loopback address without certificates
		return err
	}

	s.ports, err = openPorts("the node", at.listen, at.http, founding.HostOf(at.advertise))
	if err != nil {
		return err
	}
	s.ports.messages.advertise(at.advertise)
	if !unspecified(founding.HostOf(at.http)) {
		s.ports.http.advertise(at.http) // by its name, which is what a certificate lists
	}

	s.usesHostname = s.Host == "" && len(s.Join) > 0 && !loopback(at.host)
	s.Host = cmp.Or(s.Host, at.host)
	return nil
}

// settingsFor returns a member's settings with the changes that were asked for. It refuses changes to fixed settings.
func (s *standalone) settingsFor(me membership) (message.Settings, error) {
	asked := s.Settings
	asked.Data = s.Node.Dir
	return asked.Resume(me.Settings)
}

func (s *standalone) removedError() error {
	return message.Errorf(message.InvalidArgument,
		"node %s has been removed from the cluster, so its files in %s cannot be reused; choose another directory to join as a new node",
		s.me.ID, s.Node.Dir)
}

// update applies a change to the node's membership, and saves it in join.json.
func (s *standalone) update(change func(*membership)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.me)
	return s.me.save(s.Node.Dir)
}

// provisional returns the client options, a token and a certificate, with which the node introduces itself before it knows its
// ID. Any node's certificate will do for that. It uses the certificate of the preferred node if this host has it, and otherwise
// the first one available. id is the node whose certificate it chose.
func (s *standalone) provisional(preferred message.NodeID) (o client.Options, id message.NodeID, err error) {
	if s.Node.Certs != "" {
		available := certs.NodesIn(s.Node.Certs)
		if len(available) > 0 && !slices.Contains(available, preferred) {
			preferred = available[0]
		}
	}
	o.Token = s.Token
	o.Certs, err = s.certificate(preferred)
	return o, preferred, err
}

// serve runs the node until it is told to stop, fails, or has left the cluster.
func (s *standalone) serve(ctx context.Context) error {
	me := s.me // a copy that needs no lock; once the node runs, update changes s.me concurrently
	own, err := s.certificate(me.ID)
	if err != nil {
		return err
	}
	if err := me.save(s.Node.Dir); err != nil { // the ID must be on disk before the node creates a log (DAEMON1)
		return err
	}

	// Complete the node's configuration from its membership. A node that is not an original founder joins running companies.
	s.Node.ID = me.ID
	s.Node.Incarnation = me.Incarnation
	s.Node.Settings = me.Settings
	s.Node.Hosts = me.Hosts
	s.Node.Memory = s.Settings.Memory
	addedLater := int(me.ID) >= me.Settings.Nodes // the founders have the IDs below Settings.Nodes
	s.Node.Join = me.Incarnation > 0 || addedLater

	c := s.nodeConfig(s.Node, s.ports, own, s.guard)
	c.Host = s.Host
	c.JoinDirectory = s.found
	c.Founders = me.Founders
	c.Drills = s.Drills
	c.CheckLastStart = s.beforeAnnouncing // refuses outdated files, and saves the boot number (DAEMON5)
	c.Discovery = &discovery.Peers{
		Seeds: s.seeds(),
		Known: me.Nodes,
		Store: func(nodes []message.Node) error {
			return s.update(func(m *membership) { m.Nodes = nodes })
		},
	}

	n, err := node.Start(c)
	if err != nil {
		return Failure{err}
	}
	defer n.Close()
	// The node's files exist now. Record that (DAEMON2), and the boot number of this run.
	err = s.update(func(m *membership) {
		m.Started = true
		m.Boot = m.current
	})
	if err != nil {
		return Failure{err}
	}

	mapd := openControlSocket(s.Node, s.ports, s.guard) // starts the paging daemon when a program needs it
	defer mapd.Detach()                                 // leaves it running, so that programs outlast the restart of a failed node
	n.SetLauncher(nil)                                  // requests for a launcher go through other nodes

	scheme := "http"
	if own != nil {
		scheme = "https"
	}
	fmt.Fprintf(s.Out, "node %s of cluster %s: messages at %s, HTTP at %s://%s\n",
		me.ID, me.Settings.Cluster, s.ports.messages.Addr(), scheme, s.ports.http.Addr())
	s.Status(fmt.Sprintf("node %s is catching up", me.ID), false) // not ready yet

	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tasks.Go(func() { s.awaitReady(ctx, n, me) })
	tasks.Go(func() { s.reloadOnSignal(ctx, n, own, mapd) })

	select {
	case <-ctx.Done():
		tasks.Wait()
		s.drain(n, me.ID, mapd)
		return nil
	case err := <-n.Failed():
		return Failure{err}
	case <-n.Left():
		fmt.Fprintf(s.Out, "node %s has left the cluster\n", me.ID)
		defer s.handOverPages(ctx, mapd) // it may take long, so record the removal first
		return s.update(func(m *membership) { m.Removed = true })
	}
}

// rejoinTimeout is how long a service manager waits for a node that may depend on other hosts to catch up.
const rejoinTimeout = 2 * time.Second

// awaitReady reports when the node has caught up. Node.Ready does not wait for companies without a majority, but Node.Rejoin
// does. If that takes longer than rejoinTimeout, awaitReady tells the service manager that the start is complete, and continues
// to wait.
func (s *standalone) awaitReady(ctx context.Context, n *node.Node, me membership) {
	if err := n.Ready(ctx); err != nil {
		return
	}

	short, cancel := context.WithTimeout(ctx, rejoinTimeout)
	defer cancel()
	if err := n.Rejoin(short); err != nil {
		if ctx.Err() != nil {
			return
		}
		s.Log.Info("waiting for a majority of the nodes, or copying data from them")
		s.Status(fmt.Sprintf("node %s is waiting for a majority of the other nodes, or copying data from them", me.ID), true)
		if err := n.Rejoin(ctx); err != nil {
			return
		}
	}

	if d, err := n.Heap().Directory(ctx); err == nil {
		if reason := s.Settings.IgnoredReplicas(d); reason != "" { // the requested number of replicas has no effect
			s.Log.Warn("ignoring an option", "reason", reason)
		}
	}
	s.Log.Info("node is ready", "node", me.ID)
	fmt.Fprintf(s.Out, "node %s is ready\n", me.ID)
	s.Status(fmt.Sprintf("node %s of cluster %s is ready", me.ID, me.Settings.Cluster), true)
}

// drain hands over the node's work before it stops. A second signal cuts that short.
func (s *standalone) drain(n *node.Node, id message.NodeID, mapd *ctlsock.Activator) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()

	begin := time.Now()
	s.Log.Info("draining before shutdown")
	s.Status(fmt.Sprintf("node %s is shutting down", id), false)
	err := n.Drain(ctx)
	took := time.Since(begin).Round(time.Millisecond)
	switch {
	case ctx.Err() != nil:
		s.Log.Warn("draining interrupted by a second signal", "took", took)
	case err != nil:
		s.Log.Warn("draining incomplete", "took", took, "reason", err)
	default:
		s.Log.Info("drained", "took", took)
	}

	s.handOverPages(ctx, mapd)
}

// handOverTimeout is how long a stopping node waits for its mapd. With the drain, it fits in systemd's default limit of 90 s.
const handOverTimeout = time.Minute

// handOverPages stops the node's mapd, once no program depends on it.
func (s *standalone) handOverPages(ctx context.Context, mapd *ctlsock.Activator) {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	if !mapd.HandOver(ctx) {
		s.Log.Warn("mapd keeps running, because programs may still need its pages; shutting down this machine now could end them")
	}
}

// seeds returns the addresses at which the node looks for members.
func (s *standalone) seeds() []string {
	all := slices.Clone(s.Peers)
	for _, address := range s.Join {
		if plain, err := ParseAddress(address); err == nil { // it may also be a URL
			all = append(all, plain)
		}
	}
	if len(s.me.Nodes) == 0 { // the file is from an early release
		all = append(all, s.me.Known...)
	}
	return all
}

// launcherAdvice replaces the launcher's commands in error texts, in this order.
var launcherAdvice = []struct {
	command *regexp.Regexp
	instead string
}{
	{regexp.MustCompile("`revive \\w+ --wipe`"), "`dmalloc node` on an empty data directory"},
	{regexp.MustCompile("run `revive \\w+`, adding --wipe"), "start the node again, on an empty data directory"},
	{regexp.MustCompile("run `revive \\w+`"), "start the node again"},
}

// rewordedError wraps an error and replaces its text.
type rewordedError struct {
	error
	text string
}

func (a rewordedError) Error() string { return a.text }
func (a rewordedError) Unwrap() error { return a.error }

// withoutLauncher replaces the advice for damaged files and failed disks, which names a command of the launcher. Some of these
// texts come from the replicated directory, which does not know how a node was started. Such an error is not a mistake in the
// configuration, so it becomes a Failure (DAEMON6).
func withoutLauncher(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	for _, a := range launcherAdvice {
		text = a.command.ReplaceAllLiteralString(text, a.instead)
	}
	if text == err.Error() {
		return err
	}
	return Failure{rewordedError{error: err, text: text}}
}
