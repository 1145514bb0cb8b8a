package launcher

import (
	"context"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/sys/localhost"
	"dmalloc/message"
)

// Launcher manages the processes of a running cluster. Its methods are safe for concurrent use.
type Launcher struct {
	cfg      Config
	store    *store        // the data directory
	requests *requestTable // clients' requests, in progress and recently answered
	allLocal bool          // every host is this machine
	// advertised is how others reach this machine, if Config.Listen has the nodes listen on all of its interfaces.
	advertised string

	mu            sync.Mutex                  // guards this group of fields
	state         clusterState                // the contents of cluster.json
	faults        faults.Set                  // the active faults
	leaving       map[message.NodeID]*removal // the nodes that are being removed
	faultVersion  uint64                      // incremented with each change of faults
	flips         map[uint64]*Event           // the orders to flip a bit that a caller awaits, by number; nil until the report arrives
	lastFlip      uint64                      // the number of the latest such order
	nodes         []*member                   // sorted by ID; the IDs may have gaps
	agents        map[string]*agentConn       // by host
	connecting    map[string]*connectAttempt  // by host: the start of its agent, while that is in progress
	unreachable   map[string]error            // by host: why it has no agent, if one has exited or could not be started
	roots         map[string]string           // by host: the parent of its node directories
	stored        map[string][]message.NodeID // by host: the nodes whose files it had when its host agent started
	hostAddresses map[string]string           // by host: how other hosts reach it, if the hostfile does not determine that
	events        eventLog
	monkey        *monkey       // the most recent one, or nil
	changed       chan struct{} // closed and replaced by wake, with each change of the state that mu guards
	closing       bool          // Close has begun

	peersMu   sync.Mutex           // held while peer lists are sent, to keep them in order
	onPeers   func([]message.Node) // called with each new peer list; may be nil
	addNodeMu sync.Mutex           // held while a node is added
	tasks     sync.WaitGroup       // background goroutines; Close waits for them
	stopping  context.Context      // ends when Close begins
	stop      context.CancelFunc   // ends stopping
	closed    sync.Once            // makes Close run only once
	closeErr  error                // the result of that run
}

// Start launches a cluster and returns when all its nodes are ready. In a cluster that has run before, a node whose host cannot be
// reached, or whose files are corrupt or missing, stays dead, and a notice says so. Any other failure stops the whole cluster.
//
// The steps are: lock the data directory; plan the nodes, and save the plan in cluster.json; start the host agents; start the
// nodes, and wait until each listens; send them each other's addresses, and wait until each is ready.
func Start(ctx context.Context, cfg Config) (_ *Launcher, err error) {
	cfg, err = cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	s, found, err := openStore(cfg.Data) // locks the data directory; found is its saved state, or nil for a new cluster
	if err != nil {
		return nil, err
	}
	if s.problem != "" { // cluster.json was missing or corrupt
		cfg.Notice(fmt.Sprintf("%s in %s %s; using a node's backup copy instead", clusterFile, s.dir, s.problem))
	}

	l := &Launcher{
		cfg:           cfg,
		store:         s,
		requests:      newRequestTable(),
		agents:        map[string]*agentConn{},
		connecting:    map[string]*connectAttempt{},
		unreachable:   map[string]error{},
		roots:         map[string]string{},
		stored:        map[string][]message.NodeID{},
		hostAddresses: map[string]string{},
		leaving:       map[message.NodeID]*removal{},
		flips:         map[uint64]*Event{},
		changed:       make(chan struct{}),
	}
	l.stopping, l.stop = context.WithCancel(context.Background())
	// A new cluster whose start fails is forgotten, unless its nodes may have written data. They write nothing until they
	// receive their peers.
	mayHaveData := found != nil
	defer func() {
		if err != nil {
			if !mayHaveData {
				s.removeClusterFile() // so that the next start may use other settings
			}
			_ = l.Close()
		}
	}()

	// Tell the caller that the data directory is locked. Then refuse the files of an unfinished restore, unless this start
	// restores again, which makes it a new cluster.
	if cfg.Opened != nil && s.dir != "" {
		if err := cfg.Opened(ctx, s.dir); err != nil {
			return nil, err
		}
	}
	if found != nil && found.Restoring {
		if !cfg.Restoring {
			return nil, message.Errorf(message.InvalidArgument,
				"the restore into %s did not finish, so its heap may be empty or incomplete; run `dmalloc up` with --restore FILE again, or choose another directory",
				cfg.Data)
		}
		cfg.Notice("an earlier restore did not finish; starting again, and moving its files to " +
			filepath.Join(cfg.Data, "unfinished-*") + ", which you can delete")
		found = nil
	}

	if err := l.plan(ctx, found); err != nil {
		return nil, err
	}
	l.state.raiseFormat(message.PreviousFormat) // the nodes write that format from their start
	if err := s.save(&l.state); err != nil {
		return nil, err
	}

	// Prepare the hosts.
	if err := l.startAgents(ctx, l.hosts()); err != nil {
		return nil, err
	}
	if err := l.resolveAddresses(ctx); err != nil {
		return nil, err
	}
	if err := l.checkPortsFree(); err != nil {
		return nil, err
	}

	// Start the processes. Each one listens, and then waits for its peer list.
	if err := l.startAll(ctx); err != nil {
		return nil, err
	}
	isListening := func(m *member) bool { return m.listening }
	if err := l.awaitAll(ctx, Listening, nil, isListening); err != nil { // nil: there is no timeout at this stage
		return nil, err
	}
	l.reportUnreachableHosts()
	if err := l.checkConnectivity(ctx, ""); err != nil { // "": between all hosts
		return nil, err
	}

	// Introduce the nodes to each other, and wait until they have formed the cluster.
	mayHaveData = true
	l.sendPeers()
	isAlive := func(m *member) bool { return m.state == Alive }
	if err := l.awaitAll(ctx, Ready, l.handleStalledStart, isAlive); err != nil {
		return nil, err
	}

	// The cluster is up. Start the background work: the end of timed faults, interrupted removals, and restarts after crashes.
	l.tasks.Go(l.expire)
	if err := l.markFormed(); err != nil {
		return nil, err
	}
	l.openEventLog()
	l.resumeRemovals()
	if cfg.Restart {
		l.tasks.Go(l.supervise)
	}
	return l, nil
}

// plan determines the cluster's settings, and each node's host and listen addresses. found is the saved state of an existing
// cluster, or nil for a new one.
func (l *Launcher) plan(ctx context.Context, found *clusterState) error {
	settings, err := l.cfg.resolveSettings(found)
	if err != nil {
		return err
	}
	hosts, err := assignFounders(l.cfg.Hosts, settings.Nodes, found)
	if err != nil {
		return err
	}

	// Use one name for a machine that the hostfile lists under several, because replicas are spread across hosts by name.
	firstName := map[string]string{} // by machineKey, which is equal for all names of a machine
	for i, host := range hosts {
		if _, ok := firstName[machineKey(host)]; !ok {
			firstName[machineKey(host)] = host
		}
		hosts[i] = firstName[machineKey(host)]
	}

	l.state = clusterState{
		Settings:     settings,
		Hosts:        hosts,
		Incarnations: make([]uint64, settings.Nodes),
		Restoring:    l.cfg.Restoring && found == nil,
	}
	if found == nil {
		l.state.Settings.Zones = l.cfg.zonesOf(hosts)
	} else {
		l.state.Hosts = found.Hosts // keep the original names, from which nodes compute the initial directory at each start
		l.state.Made = found.Made   // the data format at creation
		l.state.Formed = found.Formed
		l.state.Incarnations = found.Incarnations
		l.state.Lost = found.Lost
		l.state.Added = found.Added
		l.state.Leaving = found.Leaving
		l.state.Gone = found.Gone
	}

	// Find each node's current host, which may have been renamed since the last start.
	located, err := l.locate(ctx, hosts)
	if err != nil {
		return err
	}
	ids := l.state.ids()
	isRemote := func(id message.NodeID) bool { return !isLocal(located[id]) }
	l.allLocal = !slices.ContainsFunc(ids, isRemote)
	l.advertised, err = l.cfg.listenOn(ctx, l.allLocal) // applies Config.Listen
	if err != nil {
		return err
	}

	l.mu.Lock() // locate may have started host agents
	defer l.mu.Unlock()
	for _, id := range ids {
		host := located[id]
		m := &member{id: id, host: host, dir: l.nodeDir(host, id), state: Dead, since: time.Now(), reason: "not started yet"}
		m.listen, m.httpListen, err = l.cfg.addresses(m.id, host, l.allLocal)
		if err != nil {
			return err
		}
		if err := l.cfg.checkExposure(m.listen, m.httpListen); err != nil { // other machines must not reach it without TLS
			return err
		}
		l.nodes = append(l.nodes, m)
	}
	return nil
}

// checkPortsFree returns an early, clear error if a fixed port on this machine is in use or is assigned twice.
func (l *Launcher) checkPortsFree() error {
	taken := map[string]message.NodeID{}
	for _, m := range l.nodes {
		if !isLocal(m.host) {
			continue
		}
		for _, address := range []string{m.listen, m.httpListen} {
			if _, port, _ := net.SplitHostPort(address); port == "0" {
				continue
			}
			if other, ok := taken[address]; ok {
				return message.Errorf(message.InvalidArgument, "nodes %s and %s would both listen on %s; choose --port and --http ranges that do not overlap", other, m.id, address)
			}
			taken[address] = m.id

			listener, err := localhost.Listen(address)
			if err != nil {
				return cannotListen(m.id, address, err)
			}
			_ = listener.Close()
		}
	}
	return nil
}

// errIfClosing returns the error for operations after Close if closing is true, and otherwise nil.
func (l *Launcher) errIfClosing(closing bool) error {
	if closing {
		return message.Errorf(message.Canceled, "the cluster is shutting down")
	}
	return nil
}

// startAll starts the nodes, on all hosts at once.
func (l *Launcher) startAll(ctx context.Context) error {
	results := make(chan message.NodeID, len(l.nodes))
	byHost := map[string][]*member{}
	for _, m := range l.nodes {
		byHost[m.host] = append(byHost[m.host], m)
	}

	for _, nodes := range byHost {
		go func() {
			for _, m := range nodes {
				l.startFirst(ctx, m)
				results <- m.id
			}
		}()
	}

	for i := range l.nodes {
		id := <-results
		l.cfg.Progress(Progress{Stage: "started", Node: id, Done: i + 1, Total: len(l.nodes)})
	}
	return ctx.Err()
}

// startFirst starts a node's first run under this launcher. A failure is recorded in the node's state, where awaitAll finds
// it.
func (l *Launcher) startFirst(ctx context.Context, m *member) {
	l.mu.Lock()
	// While waiters is positive, the node's exit causes no notice, because Start reports it. markFormed undoes this.
	m.waiters++
	if slices.Contains(l.state.Lost, m.id) { // an earlier launcher has begun to wipe it, and did not finish
		m.failure = message.Errorf(message.Corrupt, "node %s lost its files; run `revive %s` to restart it", m.id, m.id)
		m.reason = m.failure.Error()
		l.mu.Unlock()
		return
	}

	m.beginRun()
	l.mu.Unlock()
	expectFiles := l.state.formed(m.id) // it has been ready before
	_ = l.launch(ctx, m, m.listen, m.httpListen, expectFiles)
}

// awaitAll waits until reached is true for every node that is not dead, and reports the progress under the name stage.
//
// The wait has stalled if, for Config.StartTimeout, no node reaches the stage and none reports progress in a long-running task.
// awaitAll then returns the result of stuck, whose argument has the nodes that are done. If stuck is nil, it waits until ctx
// ends.
func (l *Launcher) awaitAll(
	ctx context.Context,
	stage string,
	stuck func(done map[message.NodeID]bool) error,
	reached func(*member) bool,
) error {
	done := map[message.NodeID]bool{}         // the nodes that have reached the stage, or are dead and not needed
	idle := time.NewTimer(l.cfg.StartTimeout) // fires when the wait has stalled
	defer idle.Stop()
	var lastAdvanced time.Time // the value of advanced when idle was last reset
	for {
		l.mu.Lock()
		arrived, notices, err := l.markDone(done, reached)
		if err != nil {
			l.mu.Unlock()
			return err
		}
		changed := l.changed
		alive := l.living()
		hostsDown := l.unreachableError()
		advanced, work := l.latestWork() // when a long task of any node last made progress, and a description of such a task
		l.mu.Unlock()

		for _, notice := range notices {
			l.cfg.Notice(notice)
		}
		// markDone tolerates only dead nodes that have no host, have damaged files, or are leaving.
		if alive == 0 && hostsDown != nil {
			return hostsDown
		}
		if alive == 0 {
			return message.Errorf(message.Corrupt,
				"no node could be started, because the files of every node are corrupt or missing; "+
					"keep the data directory, and start a new cluster with `dmalloc up --data NEW --restore FILE`, "+
					"from a backup or from the file that `dmalloc snap save last FILE --data DIR` or `dmalloc snap salvage FILE --data DIR` writes")
		}

		doneBefore := len(done) - len(arrived)
		for i, id := range arrived {
			l.cfg.Progress(Progress{Stage: stage, Node: id, Done: doneBefore + i + 1, Total: len(l.nodes)})
		}
		if len(done) == len(l.nodes) {
			return nil
		}
		if work != "" {
			l.cfg.Progress(Progress{
				Stage: stage,
				Node:  message.NoNode,
				Done:  len(done),
				Total: len(l.nodes),
				Work:  work,
			})
		}

		if len(arrived) > 0 || advanced.After(lastAdvanced) {
			lastAdvanced = advanced
			idle.Reset(l.cfg.StartTimeout)
		}
		select {
		case <-changed:
		case <-idle.C:
			if stuck != nil {
				return stuck(done)
			}
		case <-ctx.Done():
			return l.interruptedStartError(ctx, stage, done)
		}
	}
}

// markDone adds to done the nodes that awaitAll need not wait for any longer. It returns those that have newly reached the stage,
// and notices about those that are dead. It fails if the cluster cannot start without a dead node. l.mu is held.
func (l *Launcher) markDone(
	done map[message.NodeID]bool,
	reached func(*member) bool,
) (arrived []message.NodeID, notices []string, err error) {
	for _, m := range l.nodes {
		switch {
		case done[m.id]:
		case m.state == Dead:
			if err := l.startupError(m); err != nil {
				return nil, nil, err
			}
			// awaitAll runs once for each stage, and the user is told only once. A host that is down has a notice of its own.
			if !m.noticed && !isHostError(m.failure) {
				notices = append(notices, fmt.Sprintf("node %s was not started: %s", m.id, m.reason))
			}
			m.noticed = true
			done[m.id] = true
		case reached(m):
			done[m.id] = true
			arrived = append(arrived, m.id)
		}
	}
	return arrived, notices, nil
}

// handleStalledStart lets a cluster that has run before continue without the nodes that are not ready. They may be waiting for a
// majority of the directory, in which case more time would not help. A new cluster has no data to lose, so its start fails.
func (l *Launcher) handleStalledStart(done map[message.NodeID]bool) error {
	var missing []string
	l.mu.Lock()
	for _, m := range l.nodes {
		if !done[m.id] {
			missing = append(missing, fmt.Sprintf("node %s on host %s", m.id, m.host))
		}
	}
	formed := l.state.Formed
	l.mu.Unlock()

	names := strings.Join(missing[:min(len(missing), maxNamedNodes)], ", ")
	if more := len(missing) - maxNamedNodes; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}

	if formed {
		l.cfg.Notice(fmt.Sprintf("not ready after %v: %s; continuing startup anyway (run `status` for details)", l.cfg.StartTimeout, names))
		return nil
	}
	return message.Errorf(message.Timeout, "startup timed out: no node became ready for %v; still waiting for %s", l.cfg.StartTimeout, names)
}

// maxNamedNodes limits how many nodes a message lists.
const maxNamedNodes = 8

// interruptedStartError returns the error for a start whose context has ended. It lists the nodes that had not reached the stage.
func (l *Launcher) interruptedStartError(ctx context.Context, stage string, done map[message.NodeID]bool) error {
	var missing []string
	for _, m := range l.nodes {
		if !done[m.id] && len(missing) < maxNamedNodes {
			missing = append(missing, m.id.String())
		}
	}

	code := contextCode(ctx.Err())
	text := fmt.Sprintf("stopped waiting for the nodes: %d of %d are not %s, including %s",
		len(l.nodes)-len(done), len(l.nodes), stage, strings.Join(missing, ", "))
	return &message.Error{Code: code, Text: text, Err: ctx.Err()}
}

// startupError returns the error for a node that died during startup, or nil if the cluster can start without it. l.mu is held.
func (l *Launcher) startupError(m *member) error {
	// Damaged files in a cluster that has run need `revive --wipe`, which requires the rest of the cluster to be up.
	needsWipe := l.state.Formed && message.CodeOf(m.failure) == message.Corrupt
	if needsWipe || l.startsDespite(m.failure) || slices.Contains(l.state.Leaving, m.id) {
		return nil
	}

	code := message.Unavailable
	if m.failure != nil {
		code = message.CodeOf(m.failure)
	}
	return message.Errorf(code, "node %s on host %s did not start: %s", m.id, m.host, m.reason)
}

// markFormed saves that the cluster has run. From then on, missing node files mean data loss.
func (l *Launcher) markFormed() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.nodes {
		m.waiters-- // undoes startFirst
		if a := l.state.findAdded(m.id); a != nil && m.state == Alive {
			a.Formed = true
		}
	}
	l.state.Formed = true
	return l.save()
}

// Settings returns the cluster's settings, with the data format that it was created with.
func (l *Launcher) Settings() message.Settings { return l.state.initialSettings() }

// Hosts returns the original hosts of the nodes that the cluster was created with, indexed by node ID.
func (l *Launcher) Hosts() []string { return slices.Clone(l.state.Hosts) }

// Close stops every node, removes temporary files and unlocks the data directory. When it returns, no process of the cluster is
// left.
func (l *Launcher) Close() error {
	l.closed.Do(func() { l.closeErr = l.close() })
	return l.closeErr
}

// close implements Close, which calls it only once.
func (l *Launcher) close() error {
	l.mu.Lock()
	l.closing = true
	agents := slices.Collect(maps.Values(l.agents)) // one that is still starting is stopped by connect
	l.mu.Unlock()
	l.stop()

	unmapAll(agents) // lets each mapd save the pages of programs, while all nodes still run
	err := l.stopHosts(agents)
	l.tasks.Wait()
	l.store.close()
	return err
}
