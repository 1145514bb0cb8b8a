//go:build unix

package ctlsock

import (
	"errors"
	"net"
	"os"
	"strings"
	"time"
)

// This file lets a restarted node adopt the mapd that its previous process has left running (CTLSOCK5). The function adopt is the
// node's side, and the rest runs in mapd's supervisor.
//
// A mapd that may outlive its node listens on an adoption socket next to each control socket. Once the node has exited, mapd accepts
// a connection there, and sends two messages: one with the descriptor of that control socket, and one with the descriptor of its own
// output. From then on, it reads its configuration from the connection.
//
// A node normally uses the adoption socket next to the main socket. It uses the one next to the alias if it cannot see the main
// socket, because it has a new private /tmp.

// The descriptors that mapd inherits from its Activator.
const (
	listenerFD = 3 + iota
	outputFD   // the reading end of mapd's own standard output
)

const adoptTime = 10 * time.Second

func adoptionPath(path string) string { return strings.TrimSuffix(path, ".sock") + ".mapd" }

// adopt takes over the mapd that serves the socket at path. It returns nil if there is none. takesAlias reports whether that mapd
// accepts a new alias, which it does not if path is its alias.
func adopt(path string) (c *Conn, listener, output *os.File, takesAlias bool) {
	nc, err := net.DialTimeout("unix", adoptionPath(path), adoptTime)
	if err != nil {
		return nil, nil, nil, false
	}
	c = &Conn{UnixConn: nc.(*net.UnixConn)}
	_ = c.SetReadDeadline(time.Now().Add(adoptTime)) // it fails only on a closed connection

	// The messages have the descriptors of the control socket and of mapd's output. After an error, they have none.
	first, _ := c.Receive()
	second, _ := c.Receive()
	if len(first.FDs) == 0 || len(second.FDs) == 0 { // mapd has just exited
		first.Close()
		second.Close()
		_ = c.Close()
		return nil, nil, nil, false
	}

	listener = os.NewFile(uintptr(first.FDs[0]), path)
	output = os.NewFile(uintptr(second.FDs[0]), "mapd")
	takesAlias = first.Args[0] == 1 // as adopter.greet sets it
	return c, listener, output, takesAlias
}

// adopter is a node that has connected to an adoption socket.
type adopter struct {
	*Conn
	alias *os.File // the alias's listener if the node has come through the alias, and otherwise nil
}

// offer opens the adoption socket next to the control socket at path, and sends each node that connects to adopters. alias is the
// alias's listener if path is the alias, and otherwise nil. offer returns nil if it cannot listen.
func offer(path string, alias *os.File, adopters chan<- adopter) *net.UnixListener {
	_ = os.Remove(adoptionPath(path)) // left by a mapd that has exited
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: adoptionPath(path)})
	if err != nil {
		return nil
	}
	go func() { // ends with l, or with the process
		for {
			c, err := l.AcceptUnix()
			switch {
			case err == nil:
				adopters <- adopter{Conn: &Conn{UnixConn: c}, alias: alias}
			case errors.Is(err, net.ErrClosed):
				return
			default:
				time.Sleep(time.Second) // out of file descriptors
			}
		}
	}()
	return l
}

// greet sends a node the two messages that the function adopt expects.
func (a adopter) greet() error {
	first := Message{Args: [6]uint64{1}, FDs: []int{listenerFD}} // 1: this mapd accepts a new alias
	if a.alias != nil {                                          // the node gets the alias as its control socket
		first = Message{FDs: []int{int(a.alias.Fd())}}
	}
	return errors.Join(a.Send(first), a.Send(Message{FDs: []int{outputFD}}))
}

// Configs returns the configurations for mapd's supervisor, from the Activator that started it and from those that adopt it. When a
// node exits and mapd is to outlive it, Configs repeats that node's last configuration with Orphan set. The channel is closed when
// mapd must stop.
func Configs() <-chan Config {
	all := make(chan Config)
	go func() { // ends with the process
		defer close(all)
		r := &configRelay{out: all, adopters: make(chan adopter)}
		r.run()
	}()
	return all
}

// configRelay merges the configurations from a mapd's successive nodes into one channel.
type configRelay struct {
	out             chan<- Config
	last            Config            // the latest configuration that was passed on
	atMain, atAlias *net.UnixListener // the adoption sockets; nil until they are needed
	adopters        chan adopter
}

// run forwards the configurations of the first node, and then those of each node that adopts mapd.
func (r *configRelay) run() {
	r.forward(ReadConfigs())
	// Each round begins when a node has exited. It tells mapd that it is an orphan, and waits for the next node.
	for r.last.Outlive && r.atMain != nil {
		r.last.Orphan = true
		r.out <- r.last

		node := <-r.adopters
		if err := node.greet(); err == nil {
			r.forward(readConfigs(node.UnixConn))
		}
		_ = node.Close()
	}
}

// forward passes on the configurations of one node until it exits, and keeps the adoption sockets up to date.
func (r *configRelay) forward(configs <-chan Config) {
	for next := range configs {
		if next.Alias == "" || next.AliasListener == nil { // keep the previous alias, because running programs may still use it
			next.Alias = r.last.Alias
			next.AliasListener = r.last.AliasListener
		}
		// If the alias has been replaced, its adoption socket must be opened anew below.
		if next.AliasListener != r.last.AliasListener && r.atAlias != nil {
			_ = r.atAlias.Close()
			r.atAlias = nil
		}
		r.last = next

		if next.Outlive && r.atMain == nil {
			r.atMain = offer(next.Socket, nil, r.adopters) // without it, mapd stops with its node
		}
		if next.Outlive && r.atAlias == nil && next.Alias != "" {
			r.atAlias = offer(next.Alias, next.AliasListener, r.adopters)
		}
		r.out <- next
	}
}
