package launcher

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"dmalloc/internal/sys/localhost"
	"dmalloc/message"
)

// The states of a node's process.
const (
	Starting = "starting" // running, but not caught up yet
	Alive    = "alive"
	Paused   = "paused"
	Dead     = "dead"
)

// exitBySIGKILL is the exit status of a process that was killed, for example by a user or by the kernel's OOM killer.
var exitBySIGKILL = "signal: " + syscall.SIGKILL.String()

// reasonKilled is the State.Reason of a node that a command has killed.
const reasonKilled = "killed"

// State is the launcher's view of a node.
type State struct {
	ID          message.NodeID `json:"id"`
	State       string         `json:"state"`
	Pid         int            `json:"pid"` // 0 for a dead node
	Host        string         `json:"host"`
	Address     string         `json:"address"` // the last known address, even if the node is dead
	HTTP        string         `json:"http"`
	Since       time.Time      `json:"since"`             // when it entered this state
	Reason      string         `json:"reason,omitempty"`  // why it is dead
	Refusal     string         `json:"refusal,omitempty"` // Reason, if the node has refused to run from its files
	Incarnation uint64         `json:"incarnation"`
	Work        string         `json:"work,omitempty"` // its long-running task, such as loading a snapshot
}

// member is the launcher's record of a node. Launcher.mu guards it, except for id, host and httpListen, which never change.
//
// The record outlives the node's processes. A run passes through these functions:
//
//	beginRun        the state becomes Starting
//	launch          the host agent starts the process
//	handleNodeLine  the node reports that it is listening, and later that it is ready, which makes it Alive
//	markDead        the process has exited (handleExit), its host agent has (handleAgentExit), or it could not be started
type member struct {
	id                 message.NodeID
	host               string
	listen, httpListen string // the addresses on which it is configured to listen
	dir                string // the node's directory on its host

	state         string // Starting, Alive, Paused or Dead
	run           uint64 // incremented at each start, so that reports about earlier processes can be ignored
	pid           int
	address, http string    // those addresses, in a form that others can dial; for a dead node, the last ones
	since         time.Time // when it entered that state
	reason        string    // why it is dead
	failure       error     // the error that it reported before it exited, or that kept it from starting

	listening    bool      // this run has reported its addresses
	faultVersion uint64    // the latest Launcher.faultVersion that this run has acknowledged
	restoreAt    time.Time // when a kill or pause for a limited time ends, and the node is revived or resumed; zero: never
	killing      bool      // a kill is in progress, so its exit is expected; markDead clears it
	powerFailed  bool      // this run was told to simulate a power failure
	// selfStopping is set while a kill or pause of this node waits, because the node itself must first forward the reply to it.
	selfStopping bool
	returnDelay  time.Duration // the delay from that kill or pause to restoreAt; 0: none

	work     string    // its long-running task, such as loading a snapshot, from its last Advanced event
	advanced time.Time // when that event arrived
	noticed  bool      // the user has been told that it did not start with the cluster
	restarts restarts  // the state of automatic restarts after crashes (Config.Restart)
	waiters  int       // callers that wait for this node and report its failure themselves, so that handleExit gives no notice
}

// beginRun resets the record for a new process.
func (m *member) beginRun() {
	m.run++
	m.state = Starting
	m.since = time.Now()
	m.reason = ""
	m.failure = nil
	m.listening = false
	m.faultVersion = 0
	m.killing = false
	m.noticed = false
	m.restoreAt = time.Time{}
	m.powerFailed = false
	m.restarts.due = time.Time{} // cancels a planned restart
}

// markDead records that the node's process has ended.
func (m *member) markDead(reason string) {
	m.restarts.killed = m.killing // a node that a command has killed is not restarted
	// Reset the restart backoff, unless the node has crashed soon after its start.
	if m.killing || m.isStable() {
		m.restarts.delay = 0
	}

	m.state = Dead
	m.pid = 0
	m.since = time.Now()
	m.reason = reason
	m.killing = false
	m.restoreAt = time.Time{}
}

// isStable reports whether the node has been alive for at least stableRun.
func (m *member) isStable() bool {
	return m.state == Alive && time.Since(m.since) >= stableRun
}

// States lists the nodes by id.
func (l *Launcher) States() []State {
	l.mu.Lock()
	defer l.mu.Unlock()
	states := make([]State, len(l.nodes))
	for i, m := range l.nodes {
		states[i] = State{
			ID:          m.id,
			State:       m.state,
			Pid:         m.pid,
			Host:        m.host,
			Address:     m.address,
			HTTP:        m.http,
			Since:       m.since,
			Reason:      m.reason,
			Refusal:     l.refusal(m),
			Incarnation: *l.state.incarnation(m.id),
			Work:        m.currentWork(),
		}
	}
	return states
}

// refusal returns why a dead node has refused to run from its files, or "" if a plain revive may work. l.mu is held.
func (l *Launcher) refusal(m *member) string {
	wiping := slices.Contains(l.state.Lost, m.id) // a plain revive finishes the wipe
	if m.state != Dead || wiping || message.CodeOf(m.failure) != message.Corrupt {
		return ""
	}
	return m.reason
}

// living counts the nodes that are neither dead nor being killed. l.mu is held.
func (l *Launcher) living() int {
	n := 0
	for _, m := range l.nodes {
		if m.state != Dead && !m.killing {
			n++
		}
	}
	return n
}

// wake logs any state changes, and wakes all goroutines that wait on l.changed. l.mu is held.
func (l *Launcher) wake() {
	l.logStateChanges()
	close(l.changed)
	l.changed = make(chan struct{})
}

// await blocks until cond returns true or an error, ctx ends, or the launcher closes. cond is called with l.mu held.
func (l *Launcher) await(ctx context.Context, cond func() (bool, error)) error {
	for {
		l.mu.Lock()
		done, err := cond()
		changed := l.changed
		l.mu.Unlock()
		if done || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-l.stopping.Done():
			return l.errIfClosing(true) // true always yields the error "the cluster is shutting down"
		}
	}
}

// launch starts a node's process, after beginRun. If expectFiles is set, it fails unless the node's files exist.
func (l *Launcher) launch(ctx context.Context, m *member, listen, httpListen string, expectFiles bool) error {
	l.mu.Lock()
	if m.killing { // a kill has arrived since beginRun
		m.markDead(reasonKilled)
		l.wake()
		l.mu.Unlock()
		return message.Errorf(message.AlreadyDead, "node %s was killed before it could start", m.id)
	}
	a, err := l.agentOf(m.host)
	run := m.run
	config := l.nodeConfig(m, listen, httpListen)
	req := agentRequest{
		Do:   opStart,
		Node: m.id,
		Run:  run,
		Dir:  m.dir,
		Kept: expectFiles,
		Args: l.cfg.NodeArgs,
		Line: string(message.JSON(config)),
	}
	l.mu.Unlock()

	var r agentReport
	if err == nil {
		r, err = a.call(ctx, req)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.wake()
	if m.run != run || m.state == Dead {
		return err // the run has already ended
	}
	m.pid = r.Pid
	// Make sure that no unwanted process remains. A kill that arrived during the call may have found no process yet. And after an
	// error, such as the end of ctx, the process may have started all the same.
	if a != nil && (err != nil || m.killing) {
		l.killLater(a, m)
	}
	if err != nil {
		m.failure = err
		m.markDead(err.Error())
	}
	return err
}

// nodeConfig returns the configuration with which a node starts. l.mu is held.
func (l *Launcher) nodeConfig(m *member, listen, httpListen string) NodeConfig {
	incarnation := *l.state.incarnation(m.id)
	added := l.state.findAdded(m.id) != nil
	return NodeConfig{
		ID:              m.id,
		Settings:        l.state.initialSettings(),
		Dir:             m.dir,
		Listen:          listen,
		HTTPListen:      httpListen,
		Advertise:       l.hostAddress(m.host),
		Control:         l.controlAddress(m.host),
		ForwardRequests: true,
		Hosts:           l.state.Hosts,
		Host:            m.host,
		Zone:            l.cfg.zoneOf(m.host),
		Temporary:       l.store.dir == "",
		Incarnation:     incarnation,
		Join:            incarnation > 0 || added, // it starts the replicas that the directory assigns, not the initial ones
		Debug:           l.cfg.Debug,
		Memory:          l.cfg.Memory,
		Spill:           l.cfg.Spill,
		Certs:           l.cfg.Certs,
		Insecure:        l.cfg.Insecure,
		Tokens:          l.cfg.Tokens,
		Origins:         l.cfg.Origins,
		PublicURLs:      l.cfg.PublicURLs,
		Pagers:          l.cfg.Pagers,
	}
}

// controlAddress returns the launcher's control address for a host. It is "" for other machines, because the launcher listens on
// loopback.
func (l *Launcher) controlAddress(host string) string {
	if isLocal(host) {
		return l.cfg.Control
	}
	return ""
}

// handleReport handles a host agent's report that is not a reply.
func (l *Launcher) handleReport(a *agentConn, r agentReport) {
	notice := ""
	l.mu.Lock()
	if m := l.subjectOf(a, r); m != nil {
		switch r.Says {
		case eventLine:
			l.handleNodeLine(a, m, r.Line)
		case eventExited:
			notice = l.handleExit(m, r)
			l.rerouteRelays()
		}
		l.wake()
	}
	l.mu.Unlock()

	if notice != "" {
		l.cfg.Notice(notice)
	}
}

// rerouteRelays tells the nodes of a cluster with a topology which ones are dead, so that they stop relaying through those. l.mu
// is held.
func (l *Launcher) rerouteRelays() {
	if len(l.state.Settings.Topology) > 0 && !l.closing {
		l.tasks.Go(l.sendPeers)
	}
}

// subjectOf returns the node that a report is about. It returns nil for a stale report, which comes from a host agent that has
// been replaced or concerns a run that has ended. l.mu is held.
func (l *Launcher) subjectOf(a *agentConn, r agentReport) *member {
	if l.agents[a.host] != a {
		return nil
	}
	m := l.find(r.Node)
	if m == nil || m.host != a.host {
		return nil
	}
	if m.run != r.Run || m.state == Dead {
		return nil
	}
	return m
}

// handleNodeLine handles a line of a node's output, and ignores it if it is not an Event. l.mu is held.
func (l *Launcher) handleNodeLine(a *agentConn, m *member, line string) {
	var e Event
	if err := json.Unmarshal([]byte(line), &e); err != nil {
		return
	}

	switch e.Event {
	case Listening:
		m.address = l.reachableAddress(m.host, m.listen, e.Address)
		m.http = l.reachableAddress(m.host, m.httpListen, e.HTTP)
		m.listening = true
	case Ready:
		if m.state == Starting {
			m.state = Alive
			m.since = time.Now()
		}
	case Advanced:
		m.work = e.Message
		m.advanced = time.Now()
	case Faulted: // it has applied a change of the faults
		m.faultVersion = e.FaultVersion
	case Flipped:
		l.handleFlipped(m, &e)
	case Failed:
		m.failure = e.Err()
		l.killLater(a, m) // make sure that it exits, because callers wait for that
	case Forwarded: // a client's request for the launcher, in e.Order
		if e.Order != nil && !l.closing {
			run := m.run                                                      // read it while l.mu is held
			l.tasks.Go(func() { l.handlePipeRequest(a, m.id, run, e.Order) }) // ends when the reply is queued, or with the host agent
		}
	}
}

// killLater kills a node's process asynchronously. It does nothing during Close, which stops all nodes anyway. l.mu is held.
func (l *Launcher) killLater(a *agentConn, m *member) {
	req := agentRequest{Do: opSignal, Node: m.id, Run: m.run, Signal: "KILL"}
	if !l.closing {
		l.tasks.Go(func() { a.send(req) }) // ends when the request is queued, or with the host agent
	}
}

// reachableAddress converts the address that a node reports into one that others can dial, by replacing a wildcard with the
// host's name or address. With certificates it uses the configured name, because the certificate is issued for that name. l.mu is
// held.
func (l *Launcher) reachableAddress(host, listen, address string) string {
	actualHost, port, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}

	if configuredHost, _, err := net.SplitHostPort(listen); err == nil && l.cfg.Certs != "" {
		actualHost = configuredHost
		address = net.JoinHostPort(actualHost, port)
	}

	ip := net.ParseIP(actualHost)
	wildcard := actualHost == "" || (ip != nil && ip.IsUnspecified())
	if wildcard {
		return net.JoinHostPort(l.hostAddress(host), port)
	}
	return address
}

// hostAddress returns the name or address by which other hosts reach a host. l.mu is held.
func (l *Launcher) hostAddress(host string) string {
	if advertised := l.hostAddresses[host]; advertised != "" {
		return advertised
	}
	return cmp.Or(l.advertised, bareHost(host))
}

// handleExit records that a node's process has exited. It returns a notice for the user if the exit was unexpected. l.mu is held.
func (l *Launcher) handleExit(m *member, r agentReport) string {
	reason := r.Text // the exit status; r.Last is from its error output
	switch {
	case m.failure != nil:
		reason = m.failure.Error()
	case m.killing:
		reason = reasonKilled
	case r.Last != "" && r.Text != exitBySIGKILL: // add the end of its error output, which cannot explain a SIGKILL
		reason += "; last output: " + r.Last
	}

	expected := m.killing || m.waiters > 0 || l.closing
	pid := m.pid // markDead clears it
	m.markDead(reason)
	if expected {
		return ""
	}
	return fmt.Sprintf("node %s (process %d) died: %s", m.id, pid, reason)
}

// sendPeers sends every node the addresses of all nodes, and the injected faults that affect it.
func (l *Launcher) sendPeers() {
	l.peersMu.Lock() // held until the lists are sent, so that an older list cannot overtake a newer one
	defer l.peersMu.Unlock()

	type update struct {
		agent   *agentConn
		request agentRequest
	}
	var updates []update

	l.mu.Lock()
	var p Peers
	for _, m := range l.nodes {
		p.Peers = append(p.Peers, message.Node{
			ID:          m.id,
			Host:        m.host,
			Address:     m.address,
			HTTP:        m.http,
			Incarnation: *l.state.incarnation(m.id),
		})
		if m.state == Dead {
			p.Down = append(p.Down, m.id)
		}
	}
	p.FaultVersion = l.faultVersion

	healthyLine := string(message.JSON(p)) // shared by all nodes that no fault affects
	for _, m := range l.nodes {            // dead nodes too, because their mapd keeps running
		a := l.agents[m.host]
		if a == nil {
			continue
		}
		line := healthyLine
		if view := l.faults.For(m.id, l.idLimit()); !view.Healthy() { // the faults that affect this node
			p.Faults = &view
			line = string(message.JSON(p))
		}
		request := agentRequest{Do: opSend, Node: m.id, Run: m.run, Line: line}
		updates = append(updates, update{agent: a, request: request})
	}
	l.mu.Unlock()

	// Sending can block, so it happens without l.mu.
	for _, u := range updates {
		u.agent.send(u.request)
	}
	if l.onPeers != nil {
		l.onPeers(p.Peers)
	}
}

// OnPeers calls f with the nodes' addresses, now and after each change. f must not block. It replaces any earlier callback.
func (l *Launcher) OnPeers(f func([]message.Node)) {
	l.peersMu.Lock()
	l.onPeers = f
	l.peersMu.Unlock()
	l.sendPeers()
}

// cannotListen returns the error for a node whose listen address is not available.
func cannotListen(id message.NodeID, address string, err error) error {
	if errors.Is(err, syscall.EADDRINUSE) {
		_, port, _ := net.SplitHostPort(address)
		return message.Errorf(message.InvalidArgument, "node %s cannot listen on %s: port %s is in use%s; stop the process that uses it, or choose another port",
			id, address, port, localhost.PortHint(address))
	}
	return message.Errorf(message.InvalidArgument, "node %s cannot listen on %s: %v", id, address, err)
}

// member returns the node with the given ID, or an error for the user. l.mu is held.
func (l *Launcher) member(id message.NodeID) (*member, error) {
	if m := l.find(id); m != nil {
		return m, nil
	}
	if slices.Contains(l.state.Gone, id) {
		return nil, message.Errorf(message.NoSuchNode, "node %s has left the cluster", id)
	}
	if len(l.nodes) == 0 {
		return nil, message.Errorf(message.NoSuchNode, "node %s does not exist or was not started by this launcher, which has no nodes left", id)
	}
	return nil, message.Errorf(message.NoSuchNode, "node %s does not exist or was not started by this launcher, which manages nodes %s", id, l.describeIDs())
}

// find returns the node with the given ID, or nil. l.mu is held.
func (l *Launcher) find(id message.NodeID) *member {
	for _, m := range l.nodes {
		if m.id == id {
			return m
		}
	}
	return nil
}

// idLimit returns the highest node ID plus one. l.mu is held.
func (l *Launcher) idLimit() int {
	if len(l.nodes) == 0 { // all have been removed, and only standalone nodes remain in the cluster
		return int(slices.Max(l.state.Gone)) + 1
	}
	return int(l.nodes[len(l.nodes)-1].id) + 1
}

// describeIDs formats the node IDs for a message, as in "0 to 4" or "0 to 6 except 3". l.mu is held.
func (l *Launcher) describeIDs() string {
	text := fmt.Sprintf("%s to %d", l.nodes[0].id, l.idLimit()-1)
	var missing []string
	for id := l.nodes[0].id; int(id) < l.idLimit(); id++ {
		if l.find(id) == nil {
			missing = append(missing, id.String())
		}
	}
	if len(missing) > 0 {
		text += " except " + strings.Join(missing, ", ")
	}
	return text
}

// forgetLoss removes a node from k.Lost, the list of the nodes whose wipe is not complete.
func (k *clusterState) forgetLoss(id message.NodeID) {
	k.Lost = slices.DeleteFunc(k.Lost, func(n message.NodeID) bool { return n == id })
}
