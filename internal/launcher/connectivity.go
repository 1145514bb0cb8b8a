package launcher

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/sys/localhost"
	"dmalloc/message"
)

// A host's name may not resolve to the same address everywhere: on Debian, a machine resolves its own name to 127.0.1.1. A
// cluster on several hosts therefore starts in two steps (CLUSTER13):
//
//  1. resolveAddresses finds the address on which each host's nodes listen. It is the one from which that machine reaches the
//     other hosts.
//  2. Once the nodes listen, and before they receive their peer lists, checkConnectivity has each host connect to the others.
//
// The launcher directs both steps. The methods of hostAgent in this file do the work on each host.

const (
	resolveTimeout = 3 * time.Second // for DNS lookups on a host
	probeTimeout   = 4 * time.Second // for a connection to another host; below agentStopTimeout, as agents handle requests serially
	probeAttempts  = 3
)

// resolveAddresses determines the listen addresses of all hosts. This machine goes first, because the others are asked for their
// route to it.
func (l *Launcher) resolveAddresses(ctx context.Context) error {
	if l.allLocal {
		return nil
	}

	hosts := l.hosts()
	slices.SortStableFunc(hosts, func(a, b string) int {
		switch {
		case isLocal(a) == isLocal(b):
			return 0
		case isLocal(a):
			return -1
		}
		return 1
	})

	for _, host := range hosts {
		if err := l.resolveAddress(ctx, host); err != nil && !l.startsDespite(err) {
			return err
		}
	}
	return nil
}

// hosts returns the hosts that have nodes, in node order.
func (l *Launcher) hosts() (all []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.nodes {
		if !slices.Contains(all, m.host) {
			all = append(all, m.host)
		}
	}
	return all
}

// resolveAddress determines the address on which a host's nodes listen, unless the hostfile or Config.Bind specifies it. The host
// agent must be running.
func (l *Launcher) resolveAddress(ctx context.Context, host string) error {
	name := l.cfg.bind(host, l.allLocal) // the configured name or address of the host
	_, err := netip.ParseAddr(name)
	isAddress := err == nil
	if isAddress || l.allLocal || l.cfg.Bind != nil { // there is nothing to determine
		return nil
	}

	// With certificates, listen on all interfaces (an empty host) and advertise the name that the certificate was issued for.
	listen, advertised := "", name
	if l.cfg.Certs == "" {
		address, err := l.routableAddress(ctx, host, name)
		if err != nil {
			return err
		}
		listen, advertised = address, address
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.hostAddresses[host] = advertised // how the other hosts reach it
	for _, m := range l.nodes {
		// Replace the host part of the address on which a node that is not running will listen, and keep the port.
		if m.host == host && m.state == Dead {
			m.listen = withPort(net.JoinHostPort(listen, "0"), m.listen)
		}
	}
	return nil
}

// routableAddress returns the address at which the other hosts reach a host. Unless it is already known, the host's agent
// determines it, as its source address on the route to another host. name, the host's own name, is the last destination that it
// tries.
func (l *Launcher) routableAddress(ctx context.Context, host, name string) (string, error) {
	l.mu.Lock()
	a, err := l.agentOf(host)
	known := l.hostAddresses[host]
	l.mu.Unlock()
	if known != "" || err != nil {
		return known, err
	}

	targets := append(l.routeTargets(ctx, host), name)
	r, err := a.call(ctx, agentRequest{Do: opPlace, To: targets}) // executed by findAddress, below
	if err != nil {
		return "", fmt.Errorf("host %s: %w", host, err)
	}
	if r.Address == "" {
		return "", message.Errorf(message.Unavailable,
			"cannot determine the address at which other hosts reach host %s; use IP addresses instead of names in the hostfile", host)
	}
	return r.Address, nil
}

// routeTargets returns the destinations to which the host named by from should look up a route, in order of preference: the
// addresses of the other hosts, then their names, and then its own addresses. Its own addresses only keep this step from failing
// if the others are unreachable, because checkConnectivity then gives a better error.
func (l *Launcher) routeTargets(ctx context.Context, from string) (all []string) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()

	var names, own []string
	for _, host := range l.hosts() {
		l.mu.Lock()
		known := l.hostAddresses[host]
		if a := l.agents[host]; known == "" && a != nil && !isLocal(host) {
			known = a.address // where the remote shell connected
		}
		l.mu.Unlock()

		var found []string
		if known != "" {
			found = append(found, known)
		} else if !isLocal(host) {
			for _, a := range lookUp(ctx, bareHost(host)) {
				found = append(found, a.String())
			}
			names = append(names, bareHost(host))
		}

		if host == from {
			own = found
		} else {
			all = append(all, found...)
		}
	}
	return slices.Concat(all, names, own)
}

// lookUp returns a host's non-loopback addresses. IPv4 addresses come first, because more hosts support them.
func lookUp(ctx context.Context, host string) []netip.Addr {
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil
	}

	for i := range all {
		all[i] = all[i].Unmap()
	}
	all = slices.DeleteFunc(all, func(a netip.Addr) bool { return a.IsLoopback() || a.IsUnspecified() })
	slices.SortStableFunc(all, func(a, b netip.Addr) int { return a.BitLen() - b.BitLen() })
	return all
}

// findAddress returns this host's source address on the route to the first routable host in req.To.
func (h *hostAgent) findAddress(req agentRequest) (agentReport, error) {
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	for _, to := range req.To {
		for _, a := range lookUp(ctx, to) {
			// Connecting a UDP socket sends nothing. It only makes the kernel select a route, so the port does not matter.
			c, err := net.Dial("udp", net.JoinHostPort(a.String(), "9"))
			if err != nil {
				continue
			}
			own, err := netip.ParseAddrPort(c.LocalAddr().String())
			_ = c.Close()
			if err == nil && !own.Addr().IsLoopback() {
				return agentReport{Address: own.Addr().Unmap().String()}, nil
			}
		}
	}
	return agentReport{}, nil
}

// sshServerAddress returns the address at which ssh connected to this host, or "" if that is unknown.
func sshServerAddress() string {
	words := strings.Fields(os.Getenv("SSH_CONNECTION")) // client, its port, server, its port
	if len(words) != 4 {
		return ""
	}
	// The variable may belong to another machine: if the launcher itself was started over ssh, a remote shell other than ssh may
	// pass on the launcher's value. So accept only an address of this host.
	a, err := netip.ParseAddr(words[2])
	if err != nil || a.IsLoopback() || !localhost.Address(a) { // Address reports whether a belongs to this machine
		return ""
	}
	return words[2]
}

// checkConnectivity returns an error if hosts cannot reach each other, because their nodes would wait forever or form two
// clusters. It skips pairs of hosts that the topology does not link. If only is set, it checks just the connections from and to
// that host.
func (l *Launcher) checkConnectivity(ctx context.Context, only string) error {
	if l.allLocal {
		return nil
	}

	paths := l.planProbes(only)
	for attempt := 1; ; attempt++ {
		errs := make(chan error, len(paths))
		for from, to := range paths {
			go func() { errs <- l.probeFrom(ctx, from, to) }()
		}
		var failures []string
		for range paths {
			if err := <-errs; err != nil {
				failures = append(failures, err.Error())
			}
		}

		if ctx.Err() != nil {
			return &message.Error{Code: message.Canceled, Text: "startup was canceled", Err: context.Cause(ctx)}
		}
		if len(failures) == 0 {
			return nil
		}
		if attempt == probeAttempts {
			slices.Sort(failures)
			advice := "check that no firewall blocks the connection, and that the names or addresses in the hostfile are valid on every host"
			if l.cfg.Port == 0 {
				advice += fmt.Sprintf("; with --port %d, nodes use fixed ports from %[1]d up, which you can open in a firewall", DefaultPort)
			}
			return message.Errorf(message.Unavailable, "%s; %s", strings.Join(failures, "; "), advice)
		}

		l.cfg.Progress(Progress{
			Stage: "connections between hosts",
			Node:  message.NoNode,
			Done:  len(paths) - len(failures),
			Total: len(paths),
		})
	}
}

// probeTarget is a host, with the address of one of its nodes.
type probeTarget struct{ host, address string }

// planProbes returns the connections to check, by source host. This machine has the key "", and must reach every other host,
// because the shell talks to all nodes.
func (l *Launcher) planProbes(only string) map[string][]probeTarget {
	l.mu.Lock()
	defer l.mu.Unlock()

	links := map[[2]message.NodeID]bool{}
	for _, e := range l.state.Settings.Topology {
		links[[2]message.NodeID{e.A, e.B}] = true
	}
	linked := func(a, b message.NodeID) bool {
		fullyConnected := len(links) == 0
		return fullyConnected || links[[2]message.NodeID{min(a, b), max(a, b)}]
	}

	// One connection for each pair of hosts is enough.
	paths := map[string][]probeTarget{}
	add := func(from string, to *member) {
		selected := only == "" || from == only || to.host == only
		sameHost := func(t probeTarget) bool { return t.host == to.host }
		if selected && !slices.ContainsFunc(paths[from], sameHost) {
			paths[from] = append(paths[from], probeTarget{host: to.host, address: to.address})
		}
	}

	listens := func(m *member) bool { return m.listening && m.state != Dead }
	for _, to := range l.nodes {
		if !listens(to) {
			continue
		}
		if !isLocal(to.host) {
			add("", to)
		}
		// This machine is covered by the key "", so only remote hosts remain as sources.
		for _, from := range l.nodes {
			onOtherRemoteHost := listens(from) && from.host != to.host && !isLocal(from.host)
			if onOtherRemoteHost && linked(from.id, to.id) {
				add(from.host, to)
			}
		}
	}
	return paths
}

// probeFrom makes a host connect to its targets, and returns an error that lists the failures.
func (l *Launcher) probeFrom(ctx context.Context, from string, to []probeTarget) error {
	addresses := make([]string, len(to))
	for i, target := range to {
		addresses[i] = target.address
	}

	var failures []string
	if from == "" { // this machine
		failures = dialAll(ctx, addresses)
	} else {
		l.mu.Lock()
		a := l.agents[from]
		l.mu.Unlock()
		if a == nil {
			return fmt.Errorf("the nodes on host %s are down", from)
		}
		r, err := a.call(ctx, agentRequest{Do: opReach, To: addresses}) // executed by probe, below
		if err != nil {
			return fmt.Errorf("host %s: %w", from, err)
		}
		failures = r.Failures
	}

	var all []string
	for i, why := range failures {
		if why != "" && i < len(to) {
			all = append(all, fmt.Sprintf("host %s cannot reach host %s at %s: %s",
				displayHost(from), displayHost(to[i].host), to[i].address, why))
		}
	}
	if len(all) == 0 {
		return nil
	}
	return errors.New(strings.Join(all, "; "))
}

// displayHost returns a host's name for messages. It replaces localhost with this machine's name.
func displayHost(host string) string {
	own, err := os.Hostname()
	thisMachine := host == "" || host == localHost
	if err == nil && thisMachine {
		return own
	}
	return host
}

// probe tries to connect to nodes on other hosts.
func (h *hostAgent) probe(req agentRequest) (agentReport, error) {
	return agentReport{Failures: dialAll(context.Background(), req.To)}, nil
}

// dialAll connects to all addresses concurrently. For each one it returns the reason for the failure, or "".
func dialAll(ctx context.Context, addresses []string) []string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	failures := make([]string, len(addresses))
	var tasks sync.WaitGroup
	for i, address := range addresses {
		tasks.Go(func() {
			c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			if err == nil {
				_ = c.Close()
				return
			}

			failures[i] = "no response"
			var op *net.OpError
			if ctx.Err() == nil && errors.As(err, &op) {
				failures[i] = op.Err.Error()
			}
		})
	}
	tasks.Wait()
	return failures
}
