package daemon

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/launcher"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
	"dmalloc/node"
)

// Launched runs a node for a launcher until ctx ends or the launcher exits. It reads the peers' addresses and the injected
// faults from in, and writes events to out. It reports an error as an event, and also returns it.
func (p Process) Launched(ctx context.Context, cfg launcher.NodeConfig, in *bufio.Reader, out io.Writer) error {
	limitThreads(cfg.Spill) // sets GOMAXPROCS
	l := &launcherLink{in: in, out: out}
	if err := cfg.Guarded(); err != nil { // refuses a non-loopback address without certificates
		_ = l.fail(err)
		return err // not a Failure, because the configuration is invalid
	}
	own, err := loadCertificate(cfg.Certs, cfg.ID)
	if err != nil {
		return l.fail(fmt.Errorf("--certs: %w", err))
	}

	// Report this node's addresses, and wait for those of the others.
	ports, err := openPorts("node "+cfg.ID.String(), cfg.Listen, cfg.HTTPListen, cfg.Advertise)
	if err != nil {
		return l.fail(err)
	}
	l.send(launcher.Event{
		Event:   launcher.Listening,
		Address: ports.messages.Addr().String(),
		HTTP:    ports.http.Addr().String(),
	})
	l.failPower = node.WatchPower(cfg.Dir, cfg.Temporary) // for the injected power failure
	first, err := l.receive()                             // the first line has the peers' addresses and the faults that are active
	if err != nil {
		return l.fail(fmt.Errorf("wait for peer addresses: %w", err))
	}

	guard := auth.NewGuard(cfg.Tokens)
	c := p.nodeConfig(cfg, ports, own, guard)
	c.Peers = first.Peers.Peers
	c.Faults = injected(first.Peers)
	c.Progress = l.progressReporter()
	n, err := node.Start(c)
	if err != nil {
		return l.fail(err)
	}
	defer n.Close()

	// With ForwardRequests, the node's requests to the launcher, such as for a fault, travel over standard output and input.
	var pipe *launcher.Pipe
	if cfg.ForwardRequests {
		pipe = launcher.NewPipe()
		n.SetLauncher(pipe.Call)
		go func() { // ends with the process: nothing else can end a write that the launcher does not read
			for e := range pipe.Events() {
				l.send(e)
			}
		}()
	} else {
		n.SetLauncher(nil) // such requests go through other nodes
	}

	// A user can also start a node in this mode, by supplying its configuration. No host agent then opens the control socket for
	// the node's mapd, so the node does that itself. Such a node also keeps running when its input ends.
	startedByUser := cfg.Control == "" && !cfg.ForwardRequests
	if startedByUser {
		socket := openControlSocket(cfg, ports, guard)
		defer socket.Close()
	}

	// The node runs. Follow the launcher's input, report when the node is ready, and wait for a reason to stop.
	l.acknowledgeFaults(first.Peers)
	inputEnded := make(chan error, 1)
	go func() { inputEnded <- l.applyInput(n, pipe) }() // ends with standard input, which ends with the process or its launcher
	ready := make(chan error, 1)
	go func() { ready <- n.Ready(ctx) }() // ends with ctx

	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-n.Failed():
			return l.fail(err)
		case err := <-ready:
			if err == nil {
				l.send(launcher.Event{Event: launcher.Ready})
			}
		case err := <-inputEnded:
			if errors.Is(err, io.EOF) && startedByUser {
				continue
			}
			return nil // the launcher is gone
		}
	}
}

// launcherLink is a node's end of its connection to the launcher, which exchanges lines of JSON.
type launcherLink struct {
	in        *bufio.Reader
	out       io.Writer
	failPower func() error // drops the node's unsynced data; set before the first receive
}

// send writes an event. It ignores errors, because the end of the input shows that the launcher is gone.
func (l *launcherLink) send(e launcher.Event) {
	_ = json.NewEncoder(l.out).Encode(e)
}

// fail reports an error to the launcher, and returns it as a Failure.
func (l *launcherLink) fail(err error) error {
	l.send(launcher.Event{Event: launcher.Failed, Code: message.CodeOf(err).String(), Message: err.Error()})
	return Failure{err}
}

// acknowledgeFaults tells the launcher that the node has applied the faults in p.
func (l *launcherLink) acknowledgeFaults(p launcher.Peers) {
	l.send(launcher.Event{Event: launcher.Faulted, FaultVersion: p.FaultVersion})
}

// receive reads the launcher's next line. If that asks for a power failure, receive kills the process and does not return.
func (l *launcherLink) receive() (launcher.NodeInput, error) {
	line, err := readLauncherInput(l.in)
	if err == nil && line.PowerFails {
		if err := l.failPower(); err != nil {
			_ = l.fail(err)
		}
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {} // until the signal takes effect
	}
	return line, err
}

// progressReporter returns a function that reports the progress of a long-running task to the launcher, and never blocks.
func (l *launcherLink) progressReporter() func(text string) {
	work := make(chan string, 1)
	go func() { // ends with the process: nothing else can end a write that the launcher does not read
		for text := range work {
			l.send(launcher.Event{Event: launcher.Advanced, Message: text})
		}
	}()
	return func(text string) {
		select {
		case work <- text:
		default: // the launcher is not reading
		}
	}
}

// applyInput passes the launcher's peer lists and faults to n, and its replies to pipe, which may be nil. It returns the error that
// ends the input.
func (l *launcherLink) applyInput(n *node.Node, pipe *launcher.Pipe) error {
	for {
		line, err := l.receive()
		if err != nil {
			return err
		}
		if line.Answer != nil && pipe != nil { // the reply to a forwarded request
			pipe.DeliverReply(*line.Answer)
			continue
		}
		if line.Flip != nil {
			l.flip(n, *line.Flip)
			continue
		}

		// Every other line is a peer list.
		n.SetPeers(line.Peers.Peers, line.Down)
		n.SetFaults(injected(line.Peers))
		l.acknowledgeFaults(line.Peers)
	}
}

// flip makes n flip a bit in its memory, and reports the outcome.
func (l *launcherLink) flip(n *node.Node, order launcher.FlipOrder) {
	report := launcher.Event{Event: launcher.Flipped, FlipNumber: order.Number}
	if flip, err := n.FlipBit(order.Seed); err != nil {
		report.Code = message.CodeOf(err).String()
		report.Message = err.Error()
	} else {
		report.Flip = &flip
	}
	l.send(report)
}

// injected returns the injected faults that a peer list carries for this node.
func injected(p launcher.Peers) faults.View {
	if p.Faults == nil {
		return faults.View{}
	}
	return *p.Faults
}

// readLauncherInput reads the launcher's next line.
func readLauncherInput(in *bufio.Reader) (p launcher.NodeInput, err error) {
	line, err := in.ReadBytes('\n')
	if err != nil && len(line) == 0 {
		return p, err
	}
	if err := json.Unmarshal(line, &p); err != nil {
		return p, fmt.Errorf("read message from launcher: %w", err)
	}
	return p, nil
}
