//go:build unix

package ctlsock

import (
	"cmp"
	"errors"
	"net"
	"os"
	"strings"
	"time"
)

// A mapd that may outlive its node listens on an adoption socket next to each control socket. Once the node has exited, it accepts
// a connection there, sends the descriptors of that control socket and of its output, and reads its configuration from the
// connection. A node adopts it through the alias if the node has a new private /tmp, or is of an earlier release.

// The descriptors that mapd inherits from its Activator.
const (
	listenerFD = 3 + iota
	outputFD   // the reading end of mapd's own standard output
)

const adoptTime = 10 * time.Second

func adoptionPath(path string) string { return strings.TrimSuffix(path, ".sock") + ".mapd" }

// adopt takes over the mapd that serves the socket at path. It returns nil if there is none. A mapd takes no new alias if it
// is of an earlier release, or if path is its alias.
func adopt(path string) (c *Conn, listener, output *os.File, takesAlias bool) {
	nc, err := net.DialTimeout("unix", adoptionPath(path), adoptTime)
	if err != nil {
		return nil, nil, nil, false
	}
	c = &Conn{UnixConn: nc.(*net.UnixConn)}
	_ = c.SetReadDeadline(time.Now().Add(adoptTime)) // it fails only on a closed connection
	first, _ := c.Receive()
	second, _ := c.Receive()
	if len(first.FDs) == 0 || len(second.FDs) == 0 { // mapd has just exited
		first.Close()
		second.Close()
		_ = c.Close()
		return nil, nil, nil, false
	}
	return c, os.NewFile(uintptr(first.FDs[0]), path), os.NewFile(uintptr(second.FDs[0]), "mapd"), first.Args[0] == 1
}

// adopter is a node that has connected to an adoption socket.
type adopter struct {
	*Conn
	path  string   // of the control socket
	alias *os.File // its listener, or nil for the main socket
}

// offer listens for the adopters of a control socket. It returns nil if it cannot.
func offer(path string, alias *os.File, adopters chan<- adopter) *net.UnixListener {
	_ = os.Remove(adoptionPath(path)) // left by a mapd that has exited
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: adoptionPath(path)})
	if err != nil {
		return nil
	}
	go func() { // ends with l, or with the process
		for {
			switch c, err := l.AcceptUnix(); {
			case err == nil:
				adopters <- adopter{&Conn{UnixConn: c}, path, alias}
			case errors.Is(err, net.ErrClosed):
				return
			default:
				time.Sleep(time.Second) // out of file descriptors
			}
		}
	}()
	return l
}

// greet sends the messages that adopt expects.
func (a adopter) greet() error {
	first := Message{Args: [6]uint64{1}, FDs: []int{listenerFD}}
	if a.alias != nil {
		first = Message{FDs: []int{int(a.alias.Fd())}}
	}
	return errors.Join(a.Send(first), a.Send(Message{FDs: []int{outputFD}}))
}

// Configs returns the configurations for mapd's supervisor, from the Activator that started it and from those that adopt it. In
// between, it repeats the last one with Orphan set. The channel is closed when mapd must stop.
func Configs() <-chan Config {
	all := make(chan Config)
	go func() { // ends with the process
		defer close(all)
		var b Config
		var atMain, atAlias *net.UnixListener
		adopters := make(chan adopter)
		forward := func(configs <-chan Config) {
			for next := range configs {
				next.Socket = cmp.Or(next.Socket, b.Socket)        // a node of an earlier release omits it
				if next.Alias == "" || next.AliasListener == nil { // running programs may still use the previous one
					next.Alias, next.AliasListener = b.Alias, b.AliasListener
				}
				if next.AliasListener != b.AliasListener && atAlias != nil {
					_ = atAlias.Close()
					atAlias = nil
				}
				b = next
				if b.Outlive && atMain == nil {
					atMain = offer(b.Socket, nil, adopters) // without it, mapd stops with its node
				}
				if b.Outlive && atAlias == nil && b.Alias != "" {
					atAlias = offer(b.Alias, b.AliasListener, adopters)
				}
				all <- b
			}
		}
		for forward(ReadConfigs()); b.Outlive && atMain != nil; {
			b.Orphan = true
			all <- b
			node := <-adopters
			if node.greet() == nil {
				b.Socket = node.path
				forward(readConfigs(node.UnixConn))
			}
			_ = node.Close()
		}
	}()
	return all
}
