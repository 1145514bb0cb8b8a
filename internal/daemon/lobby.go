package daemon

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// lobby serves the ports of a node that has no cluster yet. It answers the peers' surveys and a supervisor's probes, and
// tells clients what the node is waiting for.
type lobby struct {
	report    founding.Report               // what the node tells its peers about itself
	step      atomic.Pointer[founding.Step] // the outcome of the latest survey
	transport *transport.Transport
	http      *http.Server
	tasks     sync.WaitGroup
}

// openLobby starts to serve the node's ports. id is the node that the certificate in o was issued for.
func (s *standalone) openLobby(report founding.Report, id message.NodeID, o client.Options) (*lobby, error) {
	l := &lobby{report: report}
	l.step.Store(&founding.Step{Why: "it is looking for its peers"})

	// Serve duplicates of the listeners, so that closing the lobby leaves the ports open for the node.
	messages, err := s.ports.messages.duplicate()
	if err != nil {
		return nil, err
	}
	l.transport, err = transport.New(transport.Config{
		Self:     id,
		Listener: messages,
		TLS:      o.TLS(),
		Guard:    s.portGuard(),
		Handle:   l.handle,
	})
	if err != nil {
		_ = messages.Close()
		return nil, err
	}

	pages, err := s.ports.http.duplicate()
	if err != nil {
		_ = l.transport.Close()
		return nil, err
	}
	if o.Certs != nil {
		pages = tls.NewListener(pages, o.Certs.Server())
	}
	l.http = &http.Server{
		Handler:      http.HandlerFunc(serveProbes),
		ReadTimeout:  5 * time.Second,
		WriteTimeout: 5 * time.Second,
		ErrorLog:     log.New(io.Discard, "", 0),
	}
	l.http.SetKeepAlivesEnabled(false)             // the client's next request may have to reach the real node instead
	l.tasks.Go(func() { _ = l.http.Serve(pages) }) // ends with close
	return l, nil
}

// handle answers a peer's survey, and refuses every other request.
func (l *lobby) handle(_ context.Context, _ transport.Peer, m *message.Message, reply func(*message.Message)) {
	report := l.report
	step := l.step.Load()
	if m.Op != message.PEER { // PEER is the request of a survey
		reply(m.Answer(message.Unavailable, "the node has no cluster yet: "+step.Why))
		return
	}

	a := m.Answer(message.Done, "")
	report.Seen = step.Seen // the peers' nonces, once this node's own survey has found that all are new and agree
	a.Data = message.JSON(report)
	reply(a)
}

// serveProbes answers HTTP requests: the node is alive, but not ready. It checks no token, so it must reveal
// nothing about the peers.
func serveProbes(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if r.URL.Path == "/healthz" {
		fmt.Fprintln(w, `{"ok":true}`)
		return
	}

	w.Header().Set("Retry-After", "1")
	w.WriteHeader(http.StatusServiceUnavailable)
	fmt.Fprintf(w, `{"error":{"code":%q,"message":"not ready: the node has no cluster yet; its log says what it is waiting for"}}`+"\n", message.Unavailable)
}

// close stops answering. Connections that arrive afterwards wait for the node.
func (l *lobby) close() {
	_ = l.transport.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	if err := l.http.Shutdown(ctx); err != nil {
		_ = l.http.Close()
	}
	l.tasks.Wait()
}

// repeatAfter is how often a node repeats in its log what it is still waiting for.
const repeatAfter = time.Minute

// progress reports what a node is waiting for, without filling the log.
type progress struct {
	s    *standalone
	last string    // the reason that was logged last
	at   time.Time // when that was
}

// report logs the reason why, unless it was logged recently. conflict means that the operator has to act.
func (p *progress) report(why string, conflict bool) {
	if why == p.last && time.Since(p.at) < repeatAfter {
		return
	}

	p.last = why
	p.at = time.Now()
	if conflict {
		p.s.Log.Error("cannot form a cluster", "reason", why)
	} else {
		p.s.Log.Info("waiting for peers", "reason", why)
	}
	const ready = true // the start now depends on other hosts, so a service manager must not time it out
	p.s.Status("waiting: "+why, ready)
}
