package launcher

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"

	"dmalloc/internal/sys/localhost"
	"dmalloc/message"
)

// listenOn applies Config.Listen, and returns the name or address that the nodes advertise if they listen on all interfaces.
func (c *Config) listenOn(ctx context.Context, allLocal bool) (advertised string, err error) {
	host := c.Listen
	if host == "" {
		return "", nil
	}
	if !allLocal {
		return "", message.Errorf(message.InvalidArgument, "--listen applies only to a cluster on one machine; omit it, because the hostfile determines the addresses")
	}
	switch ip, notIP := netip.ParseAddr(host); {
	case notIP == nil && ip.IsUnspecified():
		if advertised, err = c.outwardName(ip.Is4()); err != nil {
			return "", err
		}
	case notIP == nil && !localhost.Address(ip):
		return "", message.Errorf(message.InvalidArgument, "--listen %s is not an address of this machine; use one that is, or 0.0.0.0 for all of them", host)
	case notIP != nil && host != localHost:
		ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
		defer cancel()
		all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil || !slices.ContainsFunc(all, func(a netip.Addr) bool { return localhost.Address(a.Unmap()) }) {
			return "", message.Errorf(message.InvalidArgument, "--listen %s does not resolve to an address of this machine; use one of its IP addresses, or 0.0.0.0 for all of them", host)
		}
		// A certificate needs the name to be advertised, and Debian resolves a machine's own name to a loopback address.
		if c.Certs != "" || slices.ContainsFunc(all, netip.Addr.IsLoopback) {
			host, advertised = "0.0.0.0", host
		}
	}
	c.Bind = func(string) string { return host }
	return advertised, nil
}

// outwardName returns how other machines reach this one: its name if certificates must match it, and otherwise its first
// address, preferably an IPv4 one.
func (c *Config) outwardName(onlyIPv4 bool) (string, error) {
	if c.Certs != "" {
		return os.Hostname()
	}
	all, _ := net.InterfaceAddrs() // without any, only loopback is left
	name := "127.0.0.1"
	for _, a := range slices.Backward(all) {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() && (n.IP.To4() != nil || !onlyIPv4 && name == "127.0.0.1") {
			name = n.IP.String()
		}
	}
	return name, nil
}
