package launcher

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"syscall"
	"time"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/message"
)

// controlSockets holds, for each node of a host agent, the control socket through which programs reach the node's mapd (its
// shared memory daemon). A socket survives restarts of its node, but not a simulated failure of the node's machine. An Activator
// manages one socket and its mapd. Its methods accept nil, so a node without a socket needs no check.
type controlSockets map[message.NodeID]*ctlsock.Activator

// open creates the socket of a node that starts with the given configuration, unless it already exists.
func (d controlSockets) open(node message.NodeID, config string) {
	d.signal(node, "CONT") // if the socket exists and its machine was paused, resume it
	if d[node] != nil {
		return
	}

	var c NodeConfig
	if err := json.Unmarshal([]byte(config), &c); err != nil || c.Settings.Cluster == "" {
		return
	}
	// Without a socket, the node still serves everything but programs, and `dmalloc run` reports the problem.
	d[node], _ = ctlsock.Listen(ctlsock.Config{
		Cluster:       c.Settings.Cluster,
		Node:          node,
		Listen:        c.Listen,
		AdvertiseHost: c.Advertise,
		Certs:         c.Certs,
		Tokens:        c.Tokens,
		Insecure:      c.Insecure,
	})
}

// sendPeers forwards a line of Peers to the node's mapd, and publishes the node's address.
func (d controlSockets) sendPeers(node message.NodeID, line string) {
	d[node].Update(func(c *ctlsock.Config) { c.NodeState = line })

	var list Peers
	_ = json.Unmarshal([]byte(line), &list) // after an error, the list is empty and nothing is published
	for _, n := range list.Peers {
		if n.ID == node {
			d[node].SetAddress(n.Address)
		}
	}
}

// signal simulates for a node's mapd that its whole machine is stopped, continued or killed.
func (d controlSockets) signal(node message.NodeID, signal string) {
	d[node].Update(func(c *ctlsock.Config) {
		c.Frozen = signal == "STOP"
		c.Dead = signal == "KILL"
	})
	if signal == "KILL" {
		d.close(node)
	}
}

func (d controlSockets) close(node message.NodeID) {
	d[node].Close()
	delete(d, node)
}

// handOver closes the socket of a removed node, after its mapd has handed over the pages of programs. A mapd that needs longer
// finishes by itself.
func (d controlSockets) handOver(node message.NodeID) {
	ctx, cancel := context.WithTimeout(context.Background(), ctlsock.LeaveTime)
	defer cancel()
	d[node].HandOver(ctx)
	delete(d, node)
}

// each calls f for all sockets concurrently, and waits.
func (d controlSockets) each(f func(*ctlsock.Activator)) {
	var all sync.WaitGroup
	for _, socket := range d {
		all.Go(func() { f(socket) })
	}
	all.Wait()
}

// unmap makes each mapd save its shared pages and fetch back its private ones, while all nodes still run.
func (h *hostAgent) unmap(agentRequest) (agentReport, error) {
	for _, c := range h.nodes {
		_ = c.cmd.Process.Signal(syscall.SIGCONT) // a paused node could not take the pages
	}
	h.sockets.each((*ctlsock.Activator).Leave) // Leave is what saves the pages
	return agentReport{}, nil
}

// closeSockets makes each mapd save its pages, and then closes all control sockets.
func (h *hostAgent) closeSockets() {
	h.sockets.each((*ctlsock.Activator).Leave)
	h.sockets.each((*ctlsock.Activator).Close)
	clear(h.sockets)
}

// unmapAll sends opUnmap to all host agents. It must finish before any host stops, because programs have pages on other hosts.
func unmapAll(agents []*agentConn) {
	ctx, cancel := context.WithTimeout(context.Background(), ctlsock.LeaveTime+agentStopTimeout)
	defer cancel()

	var all sync.WaitGroup
	for _, a := range agents {
		all.Go(func() {
			// Ping first, so that an unresponsive host agent does not delay the shutdown.
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			if _, err := a.call(short, agentRequest{Do: opPing}); err != nil {
				return
			}
			_, _ = a.call(ctx, agentRequest{Do: opUnmap}) // the cluster stops whatever the result
		})
	}
	all.Wait()
}

// KillMachine is like Kill, but also kills the node's mapd, and with it the pages that programs hold there.
func (l *Launcher) KillMachine(ctx context.Context, id message.NodeID) error {
	return l.withMachine(ctx, id, "KILL", l.Kill)
}

// PauseMachine is like Pause, but also cuts off the node's mapd until Resume.
func (l *Launcher) PauseMachine(ctx context.Context, id message.NodeID) error {
	return l.withMachine(ctx, id, "STOP", l.Pause)
}

// withMachine calls stopNode, and then simulates for the node's mapd that signal was sent to the whole machine.
func (l *Launcher) withMachine(
	ctx context.Context,
	id message.NodeID,
	signal string,
	stopNode func(context.Context, message.NodeID) error,
) error {
	if err := stopNode(ctx, id); err != nil {
		return err
	}

	var a *agentConn
	l.mu.Lock()
	if m := l.find(id); m != nil {
		a = l.agents[m.host]
	}
	l.mu.Unlock()
	if a == nil {
		return nil // the host agent has just exited, and mapd with it
	}

	if _, err := a.call(ctx, agentRequest{Do: opMachine, Node: id, Signal: signal}); err != nil {
		return fmt.Errorf("signal mapd of node %s: %w", id, err)
	}
	return nil
}

// signalMapd executes opMachine.
func (h *hostAgent) signalMapd(req agentRequest) (agentReport, error) {
	h.sockets.signal(req.Node, req.Signal)
	return agentReport{}, nil
}
