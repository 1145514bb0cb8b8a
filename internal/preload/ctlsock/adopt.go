//go:build unix

package ctlsock

import (
	"cmp"
	"encoding/json"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

// A mapd that may outlive its node listens on a second socket. Once the node has exited, it accepts a connection there, sends the
// descriptors of the control socket and of its output, and reads its configuration from that connection.

// The descriptors that mapd inherits from its Activator.
const (
	listenerFD = 3 + iota
	outputFD   // the reading end of mapd's own standard output
)

const adoptTime = 10 * time.Second

func adoptionPath(path string) string { return strings.TrimSuffix(path, ".sock") + ".mapd" }

// adopt takes over the mapd that serves the socket at path. It returns nil if there is none.
func adopt(path string) (c *Conn, listener, output *os.File) {
	nc, err := net.DialTimeout("unix", adoptionPath(path), adoptTime)
	if err != nil {
		return nil, nil, nil
	}
	c = &Conn{UnixConn: nc.(*net.UnixConn)}
	_ = c.SetReadDeadline(time.Now().Add(adoptTime)) // it fails only on a closed connection
	first, _ := c.Receive()
	second, _ := c.Receive()
	if len(first.FDs) == 0 || len(second.FDs) == 0 { // mapd has just exited
		first.Close()
		second.Close()
		_ = c.Close()
		return nil, nil, nil
	}
	return c, os.NewFile(uintptr(first.FDs[0]), path), os.NewFile(uintptr(second.FDs[0]), "mapd")
}

// ReadConfigs decodes configurations from in until it ends.
func ReadConfigs(in io.Reader) <-chan Config {
	all := make(chan Config)
	go func() { // ends with in, or with the process
		defer close(all)
		for d := json.NewDecoder(in); ; {
			var b Config
			if d.Decode(&b) != nil {
				return
			}
			all <- b
		}
	}()
	return all
}

// Configs returns the configurations for mapd's supervisor, from the Activator that started it and from those that adopt it. In
// between, it repeats the last one with Orphan set. The channel is closed when mapd must stop.
func Configs() <-chan Config {
	all := make(chan Config)
	go func() { // ends with the process
		defer close(all)
		var b Config
		var nodes net.Listener
		forward := func(in io.Reader) {
			for next := range ReadConfigs(in) {
				next.Socket = cmp.Or(next.Socket, b.Socket) // a node of an earlier release omits it
				b = next
				if path := adoptionPath(b.Socket); b.Outlive && nodes == nil {
					_ = os.Remove(path)                 // left by a mapd that has exited
					nodes, _ = net.Listen("unix", path) // without it, mapd stops with its node
				}
				all <- b
			}
		}
		for forward(os.Stdin); b.Outlive && nodes != nil; {
			b.Orphan = true
			all <- b
			nc, err := nodes.Accept()
			if err != nil {
				time.Sleep(time.Second) // out of file descriptors
				continue
			}
			c := &Conn{UnixConn: nc.(*net.UnixConn)}
			if c.Send(Message{FDs: []int{listenerFD}}) == nil && c.Send(Message{FDs: []int{outputFD}}) == nil {
				forward(c)
			}
			_ = c.Close()
		}
	}()
	return all
}
