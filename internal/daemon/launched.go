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
	limitThreads(cfg.Spill)
	tell := func(e launcher.Event) { _ = json.NewEncoder(out).Encode(e) }
	fail := func(err error) error {
		tell(launcher.Event{Event: launcher.Failed, Code: message.CodeOf(err).String(), Message: err.Error()})
		return Failure{err}
	}
	if err := cfg.Guarded(); err != nil {
		_ = fail(err)
		return err
	}
	own, err := loadCertificate(cfg.Certs, cfg.ID)
	if err != nil {
		return fail(fmt.Errorf("--certs: %w", err))
	}
	at, err := openPorts("node "+cfg.ID.String(), cfg.Listen, cfg.HTTPListen, cfg.Advertise)
	if err != nil {
		return fail(err)
	}
	tell(launcher.Event{Event: launcher.Listening, Address: at.messages.Addr().String(), HTTP: at.http.Addr().String()})
	failPower := node.WatchPower(cfg.Dir, cfg.Temporary)
	// next reads the next line that is not a power failure.
	next := func() (launcher.NodeInput, error) {
		line, err := readLauncherInput(in)
		if err == nil && line.PowerFails {
			if err := failPower(); err != nil {
				_ = fail(err)
			}
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
			select {}
		}
		return line, err
	}
	first, err := next()
	if err != nil {
		return fail(fmt.Errorf("wait for peer addresses: %w", err))
	}
	guard := auth.NewGuard(cfg.Tokens)
	c := p.nodeConfig(cfg, at, own, guard)
	c.Peers, c.Faults = first.Peers.Peers, injected(first.Peers)
	work := make(chan string, 1)
	c.Progress = func(text string) {
		select {
		case work <- text:
		default: // the launcher is not reading
		}
	}
	go func() { // ends with the process: nothing else can end a write that the launcher does not read
		for text := range work {
			tell(launcher.Event{Event: launcher.Advanced, Message: text})
		}
	}()
	n, err := node.Start(c)
	if err != nil {
		return fail(err)
	}
	defer n.Close()
	var pipe *launcher.Pipe
	if cfg.ForwardRequests {
		pipe = launcher.NewPipe()
		n.SetLauncher(pipe.Call)
		go func() { // ends with the process: nothing else can end a write that the launcher does not read
			for e := range pipe.Events() {
				tell(e)
			}
		}()
	} else {
		n.SetLauncher(nil)
	}
	byHand := cfg.Control == "" && !cfg.ForwardRequests
	if byHand {
		defer openControlSocket(cfg, at, guard).Close()
	}
	took := func(p launcher.Peers) { tell(launcher.Event{Event: launcher.Faulted, FaultVersion: p.FaultVersion}) }
	took(first.Peers)
	ended := make(chan error, 1)
	go func() { // ends with standard input, which ends with the process or its launcher
		for {
			line, err := next()
			if err != nil {
				ended <- err
				return
			}
			if line.Answer != nil && pipe != nil {
				pipe.DeliverReply(*line.Answer)
				continue
			}
			n.SetPeers(line.Peers.Peers, line.Down)
			n.SetFaults(injected(line.Peers))
			took(line.Peers)
		}
	}()
	ready := make(chan error, 1)
	go func() { ready <- n.Ready(ctx) }() // ends with ctx
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-n.Failed():
			return fail(err)
		case err := <-ready:
			if err == nil {
				tell(launcher.Event{Event: launcher.Ready})
			}
		case err := <-ended:
			if errors.Is(err, io.EOF) && byHand {
				ended = nil
				continue
			}
			return nil // the launcher is gone
		}
	}
}

// injected returns the faults that a line of peers has for this node.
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
