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

// listenOn applies Config.Listen, by setting c.Bind. It returns the name or address that the nodes advertise if they listen on all
// interfaces, and otherwise "". allLocal means that every host is this machine.
func (c *Config) listenOn(ctx context.Context, allLocal bool) (advertised string, err error) {
	host := c.Listen
	if host == "" {
		return "", nil
	}
	if !allLocal {
		return "", message.Errorf(message.InvalidArgument, "--listen applies only to a cluster on one machine; omit it, because the hostfile determines the addresses")
	}

	ip, parseErr := netip.ParseAddr(host)
	isAddress := parseErr == nil
	switch {
	case isAddress && ip.IsUnspecified(): // 0.0.0.0 or ::, which mean all interfaces
		advertised, err = c.outwardName(ip.Is4())
		if err != nil {
			return "", err
		}
	case isAddress && !localhost.Address(ip):
		return "", message.Errorf(message.InvalidArgument,
			"--listen %s is not an address of this machine; use one that is, or 0.0.0.0 for all of them", host)
	case !isAddress && host != localHost: // a name
		ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
		defer cancel()
		addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		isOwn := func(a netip.Addr) bool { return localhost.Address(a.Unmap()) }
		if err != nil || !slices.ContainsFunc(addresses, isOwn) {
			return "", message.Errorf(message.InvalidArgument,
				"--listen %s does not resolve to an address of this machine; use one of its IP addresses, or 0.0.0.0 for all of them", host)
		}
		// Listen on all interfaces and advertise the name if a certificate must match that name, or if it resolves to a loopback
		// address, as a Debian machine's own name does.
		if c.Certs != "" || slices.ContainsFunc(addresses, netip.Addr.IsLoopback) {
			advertised = host
			host = "0.0.0.0"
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

	const loopback = "127.0.0.1"
	all, _ := net.InterfaceAddrs() // without any, only loopback is left
	name := loopback
	for _, a := range slices.Backward(all) { // backward, so that the first IPv4 address is assigned last
		n, ok := a.(*net.IPNet)
		if !ok || !n.IP.IsGlobalUnicast() {
			continue
		}
		isIPv4 := n.IP.To4() != nil
		acceptIPv6 := !onlyIPv4 && name == loopback // only while there is nothing better
		if isIPv4 || acceptIPv6 {
			name = n.IP.String()
		}
	}
	return name, nil
}
