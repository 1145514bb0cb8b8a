package launcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// This file has the launcher's side of a host's life: it connects to the host, loses it, connects again, and stops it.

// cleanupTimeout is how long a launcher that exits tries to reach a host that it has lost, to delete the temporary files there.
const cleanupTimeout = 10 * time.Second

// connectAttempt is one start of a host agent. All callers that need the host meanwhile share its outcome.
type connectAttempt struct {
	done  chan struct{} // closed once agent or err is set
	agent *agentConn
	err   error
}

// startAgents starts the agents of several hosts concurrently, during Start. It tries each host only once, however often it is
// called. It does not fail for a host that the cluster can start without.
func (l *Launcher) startAgents(ctx context.Context, hosts []string) error {
	hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))
	type result struct {
		host string
		err  error
	}
	results := make(chan result, len(hosts))
	for _, host := range hosts {
		go func() {
			err := l.whyUnreachable(host)
			if err == nil {
				_, err = l.ensureAgent(ctx, host)
			}
			results <- result{host, err}
		}()
	}

	var errs []error
	for awaited := slices.Clone(hosts); len(awaited) > 0; {
		r := <-results
		if r.err != nil && !l.startsDespite(r.err) {
			errs = append(errs, r.err)
		}

		awaited = slices.DeleteFunc(awaited, func(host string) bool { return host == r.host })
		p := Progress{Stage: "hosts", Node: message.NoNode, Done: len(hosts) - len(awaited), Total: len(hosts)}
		if len(awaited) > 0 {
			p.Work = "waiting for " + strings.Join(awaited, ", ")
		}
		l.cfg.Progress(p)
	}
	if ctx.Err() != nil {
		return &message.Error{Code: contextCode(ctx.Err()), Text: "startup was canceled", Err: context.Cause(ctx)}
	}
	return joinErrors(errs)
}

// joinErrors combines errors into one, with the code of the first. It returns nil if there are none.
func joinErrors(errs []error) error {
	if len(errs) == 0 {
		return nil
	}
	return &message.Error{Code: message.CodeOf(errs[0]), Text: errors.Join(errs...).Error()}
}

// startsDespite reports whether err is that of a host that is down, and the cluster can start without such a host. A new cluster
// cannot, because all its nodes create it together.
func (l *Launcher) startsDespite(err error) bool { return l.state.Formed && isHostError(err) }

// unreachableError returns why hosts of the cluster's nodes cannot be reached, or nil if all can. l.mu is held.
func (l *Launcher) unreachableError() error {
	var errs []error
	for _, m := range l.nodes {
		if err := l.unreachable[m.host]; err != nil && !slices.Contains(errs, err) {
			errs = append(errs, err)
		}
	}
	return joinErrors(errs)
}

// HostsDown reports whether a host of the cluster's nodes cannot be reached.
func (l *Launcher) HostsDown() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.unreachableError() != nil
}

// reportUnreachableHosts tells the user which hosts the cluster starts without.
func (l *Launcher) reportUnreachableHosts() {
	for _, host := range l.hosts() {
		l.mu.Lock()
		err := l.unreachable[host]
		var ids []string
		for _, m := range l.nodes {
			if m.host == host {
				ids = append(ids, m.id.String())
			}
		}
		l.mu.Unlock()

		if err != nil {
			l.cfg.Notice(fmt.Sprintf("%v\nstarting without %s; %s", err, nodeList(ids), l.returnAdvice(host, ids)))
		}
	}
}

// nodeList names some nodes, as in "node 2" or "nodes 2, 3".
func nodeList(ids []string) string {
	return plural.Noun(len(ids), "node") + " " + strings.Join(ids, ", ")
}

// returnAdvice says how the nodes of a host that is down come back.
func (l *Launcher) returnAdvice(host string, ids []string) string {
	if l.cfg.Restart {
		return "the launcher keeps trying to reach the host"
	}
	advice := fmt.Sprintf("run `revive %s`", strings.Join(ids, " "))
	if !isLocal(host) {
		advice = "once the host can be reached, " + advice
	}
	return advice
}

// agentOf returns the connection to a host's agent, or why there is none. l.mu is held.
func (l *Launcher) agentOf(host string) (*agentConn, error) {
	if a := l.agents[host]; a != nil {
		return a, nil
	}
	if err := l.unreachable[host]; err != nil {
		return nil, err
	}
	return nil, l.errIfClosing(true) // Close has kept the host agent from being registered
}

// reachHost prepares a host for the start of a node, while the cluster runs.
func (l *Launcher) reachHost(ctx context.Context, host string) error {
	if _, err := l.ensureAgent(ctx, host); err != nil {
		return err
	}
	return l.resolveAddress(ctx, host)
}

// ensureAgent returns the connection to a host's agent, and starts the agent if necessary. That continues if ctx ends first.
func (l *Launcher) ensureAgent(ctx context.Context, host string) (*agentConn, error) {
	l.mu.Lock()
	if a := l.agents[host]; a != nil || l.closing {
		defer l.mu.Unlock()
		return a, l.errIfClosing(l.closing)
	}
	attempt := l.connecting[host]
	if attempt == nil {
		attempt = &connectAttempt{done: make(chan struct{})}
		l.connecting[host] = attempt
		l.tasks.Go(func() { l.connect(host, attempt) }) // ends within helloTimeout and rootLockTimeout, or with the launcher
	}
	l.mu.Unlock()

	select {
	case <-attempt.done:
		return attempt.agent, attempt.err
	case <-ctx.Done():
		return nil, &message.Error{Code: contextCode(ctx.Err()), Text: "stopped waiting for host " + host, Err: ctx.Err()}
	}
}

// connect starts a host's agent, and registers it.
func (l *Launcher) connect(host string, attempt *connectAttempt) {
	defer close(attempt.done)
	a, r, err := l.openHost(l.stopping, host)
	if r.Warning != "" {
		l.cfg.Notice(fmt.Sprintf("warning: on host %s, %s", displayHost(host), r.Warning))
	}

	l.mu.Lock()
	delete(l.connecting, host)
	closing := l.closing
	switch {
	case closing:
		attempt.err = l.errIfClosing(closing)
	case err != nil:
		attempt.err = err
		l.unreachable[host] = err
	default:
		attempt.agent = a
		l.register(a, r)
	}
	l.mu.Unlock()

	switch {
	case err != nil:
	case closing: // Close has missed this host agent
		_ = a.stop()
	default:
		select {
		case <-a.exited: // it may have exited before it was registered
			l.handleAgentExit(a)
		default:
		}
	}
}

// openHost starts a host's agent, and has it create and lock its root. It also returns the reply to that request.
func (l *Launcher) openHost(ctx context.Context, host string) (*agentConn, agentReport, error) {
	a, err := startAgent(ctx, &l.cfg, host, l.handleReport, l.handleAgentExit)
	if err != nil {
		return nil, agentReport{}, err
	}

	l.mu.Lock()
	req := agentRequest{
		Do:      opOpenRoot,
		Dir:     l.store.dir,
		Temp:    l.Temporary(),
		Remote:  a.remote,
		Fresh:   l.state.Restoring && !l.state.Formed, // a restore is starting, so the files of an unfinished one are moved aside
		Host:    host,
		Cluster: l.state.Settings.Cluster,
		Copy:    l.stateCopy(), // a backup of cluster.json, for the nodes' directories
	}
	if req.Temp {
		req.Dir = l.roots[host] // that of the previous host agent, if there was one, which may still hold the nodes' files
	}
	l.mu.Unlock()

	r, err := a.call(ctx, req)
	if err == nil {
		return a, r, nil
	}
	a.disconnect()
	if !isHostError(err) {
		err = fmt.Errorf("host %s: %w", host, err)
	}
	return nil, agentReport{}, err
}

// register records a host agent that has opened its root, and its reply r to that request. l.mu is held.
func (l *Launcher) register(a *agentConn, r agentReport) {
	delete(l.unreachable, a.host)
	l.agents[a.host] = a
	l.roots[a.host] = r.Dir
	l.stored[a.host] = r.Stored
	for _, m := range l.nodes {
		if m.host == a.host {
			m.dir = l.nodeDir(m.host, m.id)
		}
	}
}

// nodeDir returns a node's directory on a host. In a temporary cluster, it is known only once the host has had an agent. l.mu is
// held.
func (l *Launcher) nodeDir(host string, id message.NodeID) string {
	root := cmp.Or(l.roots[host], l.store.dir)
	if root == "" {
		return ""
	}
	return filepath.Join(root, "node-"+id.String())
}

// handleAgentExit records that a host agent has exited or its host is lost, and marks its nodes as dead.
func (l *Launcher) handleAgentExit(a *agentConn) {
	l.mu.Lock()
	if l.agents[a.host] != a { // it was never registered, or its exit has been handled
		l.mu.Unlock()
		return
	}

	err := a.exitError()
	var ids []string
	for _, m := range l.nodes {
		if m.host == a.host && m.state != Dead {
			ids = append(ids, m.id.String())
			m.failure = cmp.Or(m.failure, error(err))
			m.markDead(err.Error())
		}
	}

	quiet := l.closing || !l.state.Formed // Start reports the failure of a new cluster
	if !l.closing {
		delete(l.agents, a.host)
		delete(l.hostAddresses, a.host) // it may come back with another one
		l.unreachable[a.host] = err
		l.rerouteRelays()
	}
	l.wake()
	l.mu.Unlock()

	switch {
	case quiet:
	case len(ids) == 0:
		l.cfg.Notice(err.Error())
	default:
		l.cfg.Notice(fmt.Sprintf("%v\nthe cluster has lost %s; %s", err, nodeList(ids), l.returnAdvice(a.host, ids)))
	}
}

// stopHosts stops the host agents, and makes sure that a temporary cluster leaves no files on any host.
func (l *Launcher) stopHosts(agents []*agentConn) error {
	l.mu.Lock()
	roots := maps.Clone(l.roots) // every registered host agent has one
	l.mu.Unlock()

	errs := make(chan error, len(roots))
	for host, root := range roots {
		go func() {
			var a *agentConn
			if i := slices.IndexFunc(agents, func(a *agentConn) bool { return a.host == host }); i >= 0 {
				a = agents[i]
			}
			errs <- l.stopHost(host, root, a)
		}()
	}

	var all error
	for range roots {
		all = errors.Join(all, <-errs)
	}
	return all
}

// stopHost is stopHosts for one host. a is nil if the host is lost.
func (l *Launcher) stopHost(host, root string, a *agentConn) (err error) {
	if a != nil {
		err = a.stop()
	}
	lost := a == nil || isHostError(err)

	switch {
	case !l.Temporary() && lost:
		return nil
	case !l.Temporary():
		return err
	case isLocal(host): // a host agent that was killed could not remove the directory
		return os.RemoveAll(root)
	case lost:
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		if a, _, err = l.openHost(ctx, host); err == nil {
			err = a.stop()
		}
	}

	if err != nil {
		l.cfg.Notice(fmt.Sprintf("host %s did not confirm the end of the cluster, so its temporary files may remain; you can delete %s there", host, root))
	}
	return err
}
