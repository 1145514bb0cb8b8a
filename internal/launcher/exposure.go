package launcher

import (
	"fmt"
	"net"
	"strings"

	"dmalloc/message"
)

// ExposureError is the refusal to listen, without certificates, on an address that other machines can reach (LAUNCHER7).
type ExposureError struct{ Address string }

func (e *ExposureError) Error() string {
	address, anyPort := strings.CutSuffix(e.Address, ":0")
	if anyPort {
		address += " (any port)"
	}
	return fmt.Sprintf("refusing to listen on %s without certificates: other machines could connect, and read and change all data; create certificates with `dmalloc certs DIR` and pass --certs DIR, or accept the risk with --insecure", address)
}

// Unwrap gives the error the code Forbidden.
func (e *ExposureError) Unwrap() error { return &message.Error{Code: message.Forbidden} }

// checkExposure returns an ExposureError for a non-loopback address, unless c has certificates or Insecure is set.
func (c *Config) checkExposure(addresses ...string) error {
	if c.Certs != "" || c.Insecure {
		return nil
	}
	return Loopback(addresses...)
}

// Guarded returns an ExposureError if the node would listen on a non-loopback address without certificates or Insecure. Nodes check
// this themselves, because they may be started without a launcher.
func (c *NodeConfig) Guarded() error {
	own := Config{Certs: c.Certs, Insecure: c.Insecure}
	return own.checkExposure(c.Listen, c.HTTPListen)
}

// CheckProxy refuses public URLs for a node that has no credentials, unless Insecure is set. The node would refuse all of the
// proxy's requests or, if the proxy runs as its user or as root, admit everybody who can reach the proxy.
func (c *NodeConfig) CheckProxy() error {
	if len(c.PublicURLs) == 0 || len(c.Tokens) > 0 || c.Certs != "" || c.Insecure {
		return nil
	}
	return message.Errorf(message.InvalidArgument,
		"refusing to serve %s without tokens: anyone who can reach the proxy could read and change all data; pass --token-file, or accept the risk with --insecure",
		c.PublicURLs[0])
}

// Loopback returns an ExposureError for the first address that is not a loopback address. The only name that it accepts is localhost.
// It resolves no names, because DNS is controlled by others and may change.
func Loopback(addresses ...string) error {
	for _, a := range addresses {
		host, _, err := net.SplitHostPort(a)
		ip := net.ParseIP(host)
		loopback := host == localHost || (ip != nil && ip.IsLoopback())
		if err != nil || !loopback {
			return &ExposureError{Address: a}
		}
	}
	return nil
}
