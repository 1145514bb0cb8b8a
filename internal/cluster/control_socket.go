package cluster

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

// doors are those at which a warden's nodes meet programs. A door outlives the processes of its node, and ends with its machine.
type controlSockets map[message.NodeID]*ctlsock.Porter

// open makes the door of a node that starts with a configuration, unless it has one.
func (d controlSockets) open(node message.NodeID, config string) {
	var c NodeConfig
	if d.signal(node, "CONT"); d[node] != nil || json.Unmarshal([]byte(config), &c) != nil || c.Settings.Cluster == "" {
		return
	}
	// Without a door the node serves all but programs, and `dmalloc run` says what is wrong.
	d[node], _ = ctlsock.Listen(ctlsock.Brief{Cluster: c.Settings.Cluster, Node: node, Listen: c.Listen, Called: c.Called, Certs: c.Certs, Tokens: c.Tokens})
}

// tell passes a line of Peers on.
func (d controlSockets) sendPeers(node message.NodeID, line string) {
	d[node].Tell(func(b *ctlsock.Brief) { b.Told = line })
}

// signal does to a node's mapd what a signal to its whole machine would.
func (d controlSockets) signal(node message.NodeID, signal string) {
	d[node].Tell(func(b *ctlsock.Brief) { b.Frozen, b.Dead = signal == "STOP", signal == "KILL" })
	if signal == "KILL" {
		d.close(node)
	}
}

func (d controlSockets) close(node message.NodeID) {
	d[node].Close()
	delete(d, node)
}

// each does something with all doors at once.
func (d controlSockets) each(f func(*ctlsock.Porter)) {
	var all sync.WaitGroup
	for _, p := range d {
		all.Go(func() { f(p) })
	}
	all.Wait()
}

// unmap has the programs' pages saved and brought back, while all nodes still run.
func (h *hostAgent) unmap(agentRequest) (agentReport, error) {
	for _, c := range h.nodes {
		_ = c.cmd.Process.Signal(syscall.SIGCONT)
	}
	h.sockets.each((*ctlsock.Porter).Leave)
	return agentReport{}, nil
}

func (h *hostAgent) closeSockets() {
	h.sockets.each((*ctlsock.Porter).Leave)
	h.sockets.each((*ctlsock.Porter).Close)
	clear(h.sockets)
}

// unmapAll comes before the end of any host, for programs have pages on other hosts.
func unmapAll(agents []*agentConn) {
	ctx, cancel := context.WithTimeout(context.Background(), ctlsock.LeaveTime+agentStopTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, a := range agents {
		all.Go(func() {
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			if _, err := a.call(short, agentRequest{Do: opReach}); err == nil { // a frozen warden is not waited for
				_, _ = a.call(ctx, agentRequest{Do: opUnmap}) // the cluster ends whatever came of it
			}
		})
	}
	all.Wait()
}

// KillMachine is Kill that takes the node's mapd along, and so the pages that programs have there.
func (l *Launcher) KillMachine(ctx context.Context, id message.NodeID) error {
	return l.withMachine(ctx, id, "KILL", l.Kill)
}

// PauseMachine is Pause that cuts the node's mapd off, too, until Resume.
func (l *Launcher) PauseMachine(ctx context.Context, id message.NodeID) error {
	return l.withMachine(ctx, id, "STOP", l.Pause)
}

func (l *Launcher) withMachine(ctx context.Context, id message.NodeID, signal string, node func(context.Context, message.NodeID) error) error {
	if err := node(ctx, id); err != nil {
		return err
	}
	var a *agentConn
	l.mu.Lock()
	if m := l.find(id); m != nil {
		a = l.agents[m.host]
	}
	l.mu.Unlock()
	if a == nil {
		return nil // the warden has just ended, and mapd with it
	}
	if _, err := a.call(ctx, agentRequest{Do: opMachine, Node: id, Signal: signal}); err != nil {
		return fmt.Errorf("signal mapd of node %s: %w", id, err)
	}
	return nil
}

func (h *hostAgent) signalMapd(req agentRequest) (agentReport, error) {
	h.sockets.signal(req.Node, req.Signal)
	return agentReport{}, nil
}
