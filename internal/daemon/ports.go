package daemon

import (
	"net"

	"dmalloc/internal/sys/localhost"
	"dmalloc/message"
)

// port is a listener that reports the address at which others reach it.
type port struct {
	*net.TCPListener
	advertised string
}

// address is a HOST:PORT that implements net.Addr.
type address string

func (a address) Network() string { return "tcp" }
func (a address) String() string  { return string(a) }

// Addr returns the advertised address.
func (p port) Addr() net.Addr { return address(p.advertised) }

// duplicate returns a second listener on the same socket. Closing it leaves p open, so no connection is refused between
// the lobby and the node.
func (p port) duplicate() (net.Listener, error) {
	f, err := p.File()
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return net.FileListener(f)
}

// ports are the two ports of a node.
type ports struct{ messages, http port }

func (p ports) close() {
	_ = p.messages.Close() // the node may have closed them
	_ = p.http.Close()
}

// openPorts opens the node's message port and HTTP port. If an address is a wildcard (all interfaces) and advertiseHost is not
// empty, that port advertises advertiseHost as its host. nodeName identifies the node in error messages.
func openPorts(nodeName, messageAddress, httpAddress, advertiseHost string) (p ports, err error) {
	p.messages, err = listen(nodeName, "messages", messageAddress, advertiseHost)
	if err != nil {
		return p, err
	}
	p.http, err = listen(nodeName, "HTTP", httpAddress, advertiseHost)
	if err != nil {
		_ = p.messages.Close()
	}
	return p, err
}

// listen opens one port, as described for openPorts. protocol is used only in errors.
func listen(nodeName, protocol, listenAddress, advertiseHost string) (port, error) {
	l, err := localhost.Listen(listenAddress)
	if err != nil {
		return port{}, message.Errorf(message.InvalidArgument, "%s cannot listen on %s for %s: %v", nodeName, listenAddress, protocol, cause(err))
	}

	p := port{TCPListener: l.(*net.TCPListener), advertised: l.Addr().String()}
	host, number, _ := net.SplitHostPort(p.advertised)
	if advertiseHost != "" && unspecified(host) {
		p.advertised = net.JoinHostPort(advertiseHost, number)
	}
	return p, nil
}

// advertise makes the port report another address. Port 0 stands for the port that it listens on.
func (p *port) advertise(hostPort string) {
	host, number, _ := net.SplitHostPort(hostPort)
	if number == "0" {
		_, number, _ = net.SplitHostPort(p.advertised)
	}
	p.advertised = net.JoinHostPort(host, number)
}

// unspecified reports whether a host stands for all interfaces.
func unspecified(host string) bool {
	return host == "" || net.ParseIP(host).IsUnspecified()
}
