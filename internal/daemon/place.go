package daemon

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/launcher"
	"dmalloc/internal/sys/localhost"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport/seeds"
	"dmalloc/message"
)

const (
	httpOffset    = 1000 // from a node's message port to its default HTTP port: 7000 and 8000
	lookupTimeout = 3 * time.Second
)

// ParseAddress returns HOST:PORT in its canonical spelling, with the usual port if there is none.
func ParseAddress(text string) (string, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = strings.TrimSuffix(strings.TrimPrefix(text, "["), "]"), strconv.Itoa(launcher.DefaultPort)
	}
	number, err := strconv.ParseUint(port, 10, 16)
	ip, notIP := netip.ParseAddr(host)
	if notIP == nil {
		host = ip.Unmap().String()
	} else {
		host = strings.ToLower(host)
	}
	strange := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || strings.ContainsRune(".-_", r))
	}
	// An IPv6 zone may be any text, but with a bracket in it the result could not be split again.
	if err != nil || strings.ContainsAny(host, "[]") || notIP != nil && strings.ContainsFunc(host, strange) {
		return "", message.Errorf(message.InvalidArgument, "invalid address %s: expected HOST:PORT, such as alpha:%d", message.Quote(text), launcher.DefaultPort)
	}
	return net.JoinHostPort(host, strconv.FormatUint(number, 10)), nil
}

// ParsePeers parses the value of --peers, and sorts it. The founders' IDs are their positions in the result.
func ParsePeers(text string) ([]string, error) {
	peers := seeds.Fields(text)
	if len(peers) == 0 || len(peers) > message.MaxNodes {
		return nil, message.Errorf(message.InvalidArgument, "the list has %d addresses, but needs 1 to %d, such as alpha:7000,beta:7000,gamma:7000", len(peers), message.MaxNodes)
	}
	for i, given := range peers {
		var err error
		if peers[i], err = ParseAddress(given); err != nil {
			return nil, err
		}
		if !dialable(peers[i]) {
			return nil, message.Errorf(message.InvalidArgument, "other nodes cannot connect to %s: specify a host and a port other than 0", message.Quote(given))
		}
		if slices.Contains(peers[:i], peers[i]) {
			return nil, message.Errorf(message.InvalidArgument, "%s is listed twice; list each node once", peers[i])
		}
	}
	slices.Sort(peers)
	return peers, nil
}

func portOf(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }

func dialable(address string) bool {
	return !unspecified(founding.HostOf(address)) && portOf(address) != "0"
}

func loopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// placement is where a node listens, and what it is called.
type placement struct{ listen, advertise, http, host string }

// place fills in the addresses that the configuration leaves open.
func (s *standalone) place(ctx context.Context) (p placement, err error) {
	for _, a := range []struct {
		flag, given string
		to          *string
	}{{"--listen", s.Listen, &p.listen}, {"--advertise", s.Advertise, &p.advertise}} {
		if a.given != "" {
			if *a.to, err = ParseAddress(a.given); err != nil {
				return p, message.Errorf(message.InvalidArgument, "%s: %v", a.flag, err)
			}
		}
	}
	if p.advertise != "" && !dialable(p.advertise) {
		return p, message.Errorf(message.InvalidArgument, "invalid --advertise %s: expected the specific HOST:PORT at which other nodes can reach this node", s.Advertise)
	}
	if _, _, err := net.SplitHostPort(s.HTTP); s.HTTP != "" && err != nil {
		return p, message.Errorf(message.InvalidArgument, "invalid --http %s: expected HOST:PORT, such as 127.0.0.1:8000", s.HTTP)
	}
	if len(s.Peers) > 0 {
		p.advertise, err = s.ownEntry(ctx, p.listen, p.advertise)
	} else if p.advertise == "" {
		p.advertise, err = s.routeToCluster(ctx, p.listen)
	}
	if err != nil {
		return p, err
	}
	p.listen = bindAddress(ctx, p.listen, p.advertise)
	p.host, p.http = founding.HostOf(p.advertise), cmp.Or(s.HTTP, "127.0.0.1:0")
	if loopback(p.host) {
		p.host = "localhost"
	} else if own, err := os.Hostname(); err == nil && len(s.Join) > 0 {
		p.host = own
	}
	if port, _ := strconv.Atoi(portOf(p.listen)); s.HTTP == "" && len(s.Peers) > 0 && port+httpOffset <= 65535 {
		p.http = net.JoinHostPort("127.0.0.1", strconv.Itoa(port+httpOffset))
	}
	return p, nil
}

// ownHost returns the founders' name for this machine, or "" if none of them runs here. It is usually an address, not the hostname.
func ownHost(ctx context.Context, hosts []string, isLocal func(netip.Addr) bool) string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, host := range hosts {
		if all, _ := lookUp(ctx, host); !loopback(host) && slices.ContainsFunc(all, isLocal) {
			return host
		}
	}
	return ""
}

// bindAddress returns the address to listen on. A name is no good for that where it leads to loopback, as a Debian host's
// own name does, or where it does not resolve yet, as a new pod's name does. Such a node listens on all interfaces.
func bindAddress(ctx context.Context, listen, advertise string) string {
	on := cmp.Or(listen, advertise)
	host := founding.HostOf(on)
	ip, notIP := netip.ParseAddr(host)
	switch {
	case unspecified(host) || loopback(host), notIP == nil && (listen != "" || localhost.Address(ip)):
		return on
	case notIP != nil && listen != "":
		if all, err := lookUp(ctx, host); err == nil && !slices.ContainsFunc(all, netip.Addr.IsLoopback) {
			return on
		}
	}
	return ":" + portOf(on)
}

func lookUp(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range all {
		all[i] = all[i].Unmap()
	}
	return all, err
}

// ownEntry finds this node in --peers. It waits while names do not resolve, because a name server may start later than the node.
func (s *standalone) ownEntry(ctx context.Context, listen, advertise string) (string, error) {
	member := s.me.ID != message.NoNode // it has an ID, so it need not be listed
	list := strings.Join(s.Peers, ",")
	switch {
	case advertise != "" && (member || slices.Contains(s.Peers, advertise)):
		return advertise, nil
	case advertise != "":
		return "", message.Errorf(message.InvalidArgument, "--advertise %s is not in --peers %s; list every node, including this one", advertise, list)
	case slices.Contains(s.Peers, listen):
		return listen, nil
	}
	for waiting := (progress{s: s}); ; {
		mine, unresolved := localEntries(ctx, s.Peers, listen)
		switch {
		case len(mine) == 1:
			return mine[0], nil
		case len(mine) > 1:
			return "", message.Errorf(message.InvalidArgument, "several entries of --peers are on this machine (%s); choose this node's with --listen", strings.Join(mine, ", "))
		case member && listen != "" && dialable(listen):
			return listen, nil
		case len(unresolved) == 0:
			return "", message.Errorf(message.InvalidArgument, "no entry of --peers %s is an address of this node; add it to the list, or name its entry with --advertise", list)
		}
		waiting.report(fmt.Sprintf("this node is not in --peers, unless it is one of the names that do not resolve (%s); --advertise avoids the lookup", strings.Join(unresolved, ", ")), false)
		if !wait.Sleep(ctx, time.Second) {
			return "", ctx.Err()
		}
	}
}

// localEntries returns the peers that lead to listen, or to this machine if listen names no host.
func localEntries(ctx context.Context, peers []string, listen string) (mine, unresolved []string) {
	ours := localhost.Address
	if host := founding.HostOf(listen); !unspecified(host) {
		bound, _ := lookUp(ctx, host)
		ours = func(a netip.Addr) bool { return slices.Contains(bound, a) }
	}
	if listen != "" {
		peers = slices.DeleteFunc(slices.Clone(peers), func(p string) bool { return portOf(p) != portOf(listen) })
	}
	// Try what needs no name server first: it is enough on most hosts, and cannot be slow.
	for _, p := range peers {
		host := founding.HostOf(p)
		ip, notIP := netip.ParseAddr(host)
		short, _, _ := strings.Cut(host, ".")
		if notIP == nil && ours(ip) || notIP != nil && (localhost.Name(host) || localhost.Name(short)) {
			mine = append(mine, p)
		}
	}
	if len(mine) > 0 {
		return mine, nil
	}
	for _, p := range peers {
		all, err := lookUp(ctx, founding.HostOf(p))
		if err != nil {
			unresolved = append(unresolved, founding.HostOf(p))
		} else if slices.ContainsFunc(all, ours) {
			mine = append(mine, p)
		}
	}
	return mine, unresolved
}

// routeToCluster returns the address of a node that uses --join: --listen, or else a free port on the interface through
// which this machine reaches the cluster.
func (s *standalone) routeToCluster(ctx context.Context, listen string) (string, error) {
	if listen != "" {
		if unspecified(founding.HostOf(listen)) {
			return "", message.Errorf(message.InvalidArgument, "invalid --listen %s: expected the specific HOST:PORT at which other nodes can reach this node; to listen on all interfaces, also set --advertise", s.Listen)
		}
		return listen, nil
	}
	var failure error
	for _, address := range slices.Concat(s.Join, s.me.Known) {
		if u, err := url.Parse(address); err == nil && u.Host != "" {
			address = u.Host
		}
		address, err := ParseAddress(address)
		if err != nil {
			return "", message.Errorf(message.InvalidArgument, "--join: %v; run `nodes` to list the addresses", err)
		}
		host := founding.HostOf(address)
		if loopback(host) {
			return net.JoinHostPort(host, "0"), nil
		}
		dialer := net.Dialer{Timeout: lookupTimeout}
		c, err := dialer.DialContext(ctx, "udp", address) // sends nothing: the kernel only chooses a route
		if err == nil {
			defer c.Close()
			return net.JoinHostPort(founding.HostOf(c.LocalAddr().String()), "0"), nil
		}
		failure = cmp.Or(failure, error(message.Errorf(message.Unavailable, "cannot reach a node at %s: %v", address, cause(err))))
	}
	for _, n := range s.me.Nodes { // DAEMON3
		if n.ID == s.me.ID && n.Address != "" {
			return net.JoinHostPort(founding.HostOf(n.Address), "0"), nil
		}
	}
	return "", failure
}
