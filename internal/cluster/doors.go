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
type doors map[message.NodeID]*ctlsock.Porter

// open makes the door of a node that starts with a configuration, unless it has one.
func (d doors) open(node message.NodeID, config string) {
	var c NodeConfig
	if d.signal(node, "CONT"); d[node] != nil || json.Unmarshal([]byte(config), &c) != nil || c.Settings.Cluster == "" {
		return
	}
	// Without a door the node serves all but programs, and `dmalloc run` says what is wrong.
	d[node], _ = ctlsock.Listen(ctlsock.Brief{Cluster: c.Settings.Cluster, Node: node, Listen: c.Listen, Called: c.Called, Certs: c.Certs, Tokens: c.Tokens})
}

// tell passes a line of Peers on.
func (d doors) tell(node message.NodeID, line string) {
	d[node].Tell(func(b *ctlsock.Brief) { b.Told = line })
}

// signal does to a node's mapd what a signal to its whole machine would.
func (d doors) signal(node message.NodeID, signal string) {
	d[node].Tell(func(b *ctlsock.Brief) { b.Frozen, b.Dead = signal == "STOP", signal == "KILL" })
	if signal == "KILL" {
		d.close(node)
	}
}

func (d doors) close(node message.NodeID) {
	d[node].Close()
	delete(d, node)
}

// each does something with all doors at once.
func (d doors) each(f func(*ctlsock.Porter)) {
	var all sync.WaitGroup
	for _, p := range d {
		all.Go(func() { f(p) })
	}
	all.Wait()
}

// unmap has the programs' pages saved and brought back, while all nodes still run.
func (w *warden) unmap(order) (report, error) {
	for _, c := range w.nodes {
		_ = c.cmd.Process.Signal(syscall.SIGCONT)
	}
	w.doors.each((*ctlsock.Porter).Leave)
	return report{}, nil
}

func (w *warden) closeDoors() {
	w.doors.each((*ctlsock.Porter).Leave)
	w.doors.each((*ctlsock.Porter).Close)
	clear(w.doors)
}

// unmapAll comes before the end of any host, for programs have pages on other hosts.
func unmapAll(agents []*agent) {
	ctx, cancel := context.WithTimeout(context.Background(), ctlsock.LeaveTime+byePatience)
	defer cancel()
	var all sync.WaitGroup
	for _, a := range agents {
		all.Go(func() {
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			if _, err := a.ask(short, order{Do: doReach}); err == nil { // a frozen warden is not waited for
				_, _ = a.ask(ctx, order{Do: doUnmap}) // the cluster ends whatever came of it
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
	var a *agent
	l.mu.Lock()
	if m := l.find(id); m != nil {
		a = l.agents[m.host]
	}
	l.mu.Unlock()
	if a == nil {
		return nil // the warden has just ended, and mapd with it
	}
	if _, err := a.ask(ctx, order{Do: doMachine, Node: id, Signal: signal}); err != nil {
		return fmt.Errorf("signal mapd of node %s: %w", id, err)
	}
	return nil
}

func (w *warden) machine(o order) (report, error) {
	w.doors.signal(o.Node, o.Signal)
	return report{}, nil
}
