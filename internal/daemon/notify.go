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

	mu       sync.Mutex // guards what follows, and orders the messages
	timer    *time.Timer
	ready    bool
	stopping bool
}

// NewNotifier returns a notifier for the value of NOTIFY_SOCKET. If that is empty, the notifier does nothing.
func NewNotifier(socket string, log *slog.Logger) *Notifier {
	return &Notifier{socket: socket, log: log, readyTimeout: startTimeout}
}

// Status is a [Config.Status]. It reports readiness when it is told to, or startTimeout after its first call.
func (n *Notifier) Status(text string, ready bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.send(statusLine(text), ready)
	if n.timer == nil && !n.ready && !n.stopping {
		n.timer = time.AfterFunc(n.readyTimeout, func() { // Stopping ends it
			n.mu.Lock()
			defer n.mu.Unlock()
			n.send("", true)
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

// statusLine keeps text on one line, because it may quote a peer, and a second line would be another assignment.
func statusLine(text string) string {
	runes := []rune(text)
	return "STATUS=" + strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, string(runes[:min(len(runes), maxStatus)])) + "\n"
}

func (n *Notifier) send(lines string, ready bool) {
	if ready = ready && !n.ready && !n.stopping; ready {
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
	n.ready = n.ready || ready
}
