package daemon

import (
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"
	"unicode"
)

const (
	// startTimeout is how long a service manager waits for a node to catch up. A node that copies a large heap may take
	// much longer, and must not be killed for that.
	startTimeout = 30 * time.Second
	notifyTime   = time.Second // for the service manager to accept a message
	maxStatus    = 1024        // characters; systemd drops long messages
)

// Notifier reports a node's state to a service manager, by the protocol of sd_notify(3).
type Notifier struct {
	socket       string
	log          *slog.Logger
	readyTimeout time.Duration

	mu       sync.Mutex  // guards what follows, and orders the messages
	timer    *time.Timer // reports readiness after readyTimeout
	ready    bool        // readiness has been reported
	stopping bool        // Stopping has been called
}

// NewNotifier returns a notifier for the value of NOTIFY_SOCKET. If that is empty, the notifier does nothing.
func NewNotifier(socket string, log *slog.Logger) *Notifier {
	return &Notifier{socket: socket, log: log, readyTimeout: startTimeout}
}

// Status implements [Config.Status]. It reports readiness when ready is set, or at the latest startTimeout after its first call.
func (n *Notifier) Status(text string, ready bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.send(statusLine(text), ready)
	if n.timer == nil && !n.ready && !n.stopping {
		n.timer = time.AfterFunc(n.readyTimeout, func() { // Stopping ends it
			n.mu.Lock()
			defer n.mu.Unlock()
			n.send("", true) // report only readiness
		})
	}
}

// Stopping reports that the node shuts down. Only the first call has an effect.
func (n *Notifier) Stopping() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.timer != nil {
		n.timer.Stop()
	}
	if !n.stopping {
		n.stopping = true
		n.send("STOPPING=1\n", false)
	}
}

// statusLine returns the STATUS line for text. It removes control characters, because text may quote a peer, and the service manager
// would read a second line as another variable.
func statusLine(text string) string {
	runes := []rune(text)
	shortened := string(runes[:min(len(runes), maxStatus)])
	controlToSpace := func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}
	return "STATUS=" + strings.Map(controlToSpace, shortened) + "\n"
}

// send sends lines to the service manager. If ready is set, it also reports readiness, but only once and not after Stopping. n.mu is
// held.
func (n *Notifier) send(lines string, ready bool) {
	becomesReady := ready && !n.ready && !n.stopping
	if becomesReady {
		lines += "READY=1\n"
	}
	if n.socket == "" || lines == "" {
		return
	}

	c, err := net.Dial("unixgram", n.socket) // package net handles the @ of an abstract socket
	if err == nil {
		defer c.Close()
		_ = c.SetWriteDeadline(time.Now().Add(notifyTime)) // it fails only on a closed connection
		_, err = c.Write([]byte(lines))
	}
	if err != nil {
		n.log.Warn("cannot notify the service manager", "error", err)
		return
	}
	n.ready = n.ready || becomesReady
}
