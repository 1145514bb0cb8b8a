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

// ParseAddress returns HOST:PORT in its canonical spelling, with the default port if there is none.
func ParseAddress(text string) (string, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host = strings.TrimSuffix(strings.TrimPrefix(text, "["), "]")
		port = strconv.Itoa(launcher.DefaultPort)
	}
	number, portErr := strconv.ParseUint(port, 10, 16)

	var validHost bool
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
		// An IPv6 zone may be any text, but with a bracket in it the result could not be split again.
		validHost = !strings.ContainsAny(host, "[]")
	} else {
		host = strings.ToLower(host)
		validHost = !strings.ContainsFunc(host, invalidInHostName)
	}

	if portErr != nil || !validHost {
		return "", message.Errorf(message.InvalidArgument, "invalid address %s: expected HOST:PORT, such as alpha:%d", message.Quote(text), launcher.DefaultPort)
	}
	return net.JoinHostPort(host, strconv.FormatUint(number, 10)), nil
}

// invalidInHostName reports whether r cannot occur in a lowercase host name.
func invalidInHostName(r rune) bool {
	letter := 'a' <= r && r <= 'z'
	digit := '0' <= r && r <= '9'
	return !letter && !digit && !strings.ContainsRune(".-_", r)
}

// ParsePeers parses the value of --peers, and sorts it. The founders' IDs are their positions in the result.
func ParsePeers(text string) ([]string, error) {
	peers := seeds.Fields(text)
	if len(peers) == 0 || len(peers) > message.MaxNodes {
		return nil, message.Errorf(message.InvalidArgument, "the list has %d addresses, but needs 1 to %d, such as alpha:7000,beta:7000,gamma:7000", len(peers), message.MaxNodes)
	}

	for i, given := range peers {
		var err error
		peers[i], err = ParseAddress(given)
		if err != nil {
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

// portOf returns the port of HOST:PORT.
func portOf(address string) string {
	return address[strings.LastIndexByte(address, ':')+1:]
}

// dialable reports whether an address has a specific host and port, so that others can connect to it.
func dialable(address string) bool {
	return !unspecified(founding.HostOf(address)) && portOf(address) != "0"
}

// loopback reports whether a host is localhost or a loopback address. It resolves no names.
func loopback(host string) bool {
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// placement holds a node's addresses.
type placement struct {
	listen    string // where the message port listens
	advertise string // where other nodes reach the message port
	http      string // where the HTTP port listens
	host      string // the default name of the node's failure domain
}

// place fills in the addresses that the configuration leaves open. It validates the flags, determines the advertised address,
// and derives the others from it.
func (s *standalone) place(ctx context.Context) (p placement, err error) {
	p.listen, err = parseAddressFlag("--listen", s.Listen)
	if err != nil {
		return p, err
	}
	p.advertise, err = parseAddressFlag("--advertise", s.Advertise)
	if err != nil {
		return p, err
	}
	if p.advertise != "" && !dialable(p.advertise) {
		return p, message.Errorf(message.InvalidArgument,
			"invalid --advertise %s: expected the specific HOST:PORT at which other nodes can reach this node", s.Advertise)
	}
	if _, _, err := net.SplitHostPort(s.HTTP); s.HTTP != "" && err != nil {
		return p, message.Errorf(message.InvalidArgument, "invalid --http %s: expected HOST:PORT, such as 127.0.0.1:8000", s.HTTP)
	}

	if len(s.Peers) > 0 { // with --peers, the node advertises its own entry in that list
		p.advertise, err = s.ownEntry(ctx, p.listen, p.advertise)
	} else if p.advertise == "" {
		p.advertise, err = s.routeToCluster(ctx, p.listen)
	}
	if err != nil {
		return p, err
	}
	p.listen = bindAddress(ctx, p.listen, p.advertise)

	// Name the failure domain, so that nodes on one machine get the same name: localhost for a node on loopback, the hostname with
	// --join, and otherwise the advertised host.
	p.host = founding.HostOf(p.advertise)
	if loopback(p.host) {
		p.host = "localhost"
	} else if own, err := os.Hostname(); err == nil && len(s.Join) > 0 {
		p.host = own
	}

	// With --peers, the default HTTP port follows from the message port. Otherwise it is any free port.
	p.http = cmp.Or(s.HTTP, "127.0.0.1:0")
	messagePort, _ := strconv.Atoi(portOf(p.listen))
	httpPort := messagePort + httpOffset
	if s.HTTP == "" && len(s.Peers) > 0 && httpPort <= 65535 {
		p.http = net.JoinHostPort("127.0.0.1", strconv.Itoa(httpPort))
	}
	return p, nil
}

// parseAddressFlag is ParseAddress for the value of a flag, which may be empty.
func parseAddressFlag(flag, value string) (string, error) {
	if value == "" {
		return "", nil
	}
	address, err := ParseAddress(value)
	if err != nil {
		return "", message.Errorf(message.InvalidArgument, "%s: %v", flag, err)
	}
	return address, nil
}

// ownHost returns the entry of hosts, the founders' host names, that stands for this machine, or "" if there is none. Such an
// entry is usually an address, and not this machine's hostname.
func ownHost(ctx context.Context, hosts []string, isLocal func(netip.Addr) bool) string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	for _, host := range hosts {
		addresses, _ := lookUp(ctx, host)
		if !loopback(host) && slices.ContainsFunc(addresses, isLocal) {
			return host
		}
	}
	return ""
}

// bindAddress returns the address to listen on: listen if it is set, and otherwise advertise. In these cases it keeps only the
// port, so that the node listens on all interfaces:
//
//   - The host of listen is a name that resolves to loopback, as a Debian host's own name does, or that does not resolve yet, as
//     with a new pod's name.
//   - listen is empty, and the advertised host is neither loopback nor an IP address of this machine. It is then a name or a
//     forwarded address, which the node may be unable to bind.
func bindAddress(ctx context.Context, listen, advertise string) string {
	explicit := listen != ""
	address := cmp.Or(listen, advertise)
	host := founding.HostOf(address)
	ip, err := netip.ParseAddr(host)
	isIP := err == nil

	switch {
	case unspecified(host) || loopback(host):
		return address
	case isIP && (explicit || localhost.Address(ip)): // Address reports whether ip belongs to this machine
		return address
	case !isIP && explicit:
		resolved, err := lookUp(ctx, host)
		if err == nil && !slices.ContainsFunc(resolved, netip.Addr.IsLoopback) {
			return address
		}
	}
	return ":" + portOf(address)
}

// lookUp resolves a host, with a time limit.
func lookUp(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range all {
		all[i] = all[i].Unmap()
	}
	return all, err
}

// ownEntry finds this node in --peers, and returns the address to advertise. listen and advertise are the flags, which may be
// empty. It waits while names do not resolve, because a name server may start later than the node.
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

	// The flags do not name an entry, so look for one that is an address of this machine.
	waiting := progress{s: s}
	for {
		mine, unresolved := localEntries(ctx, s.Peers, listen)
		switch {
		case len(mine) == 1:
			return mine[0], nil
		case len(mine) > 1:
			return "", message.Errorf(message.InvalidArgument, "several entries of --peers are on this machine (%s); choose this node's with --listen", strings.Join(mine, ", "))
		case member && listen != "" && dialable(listen): // no entry is this machine's, which a member can do without
			return listen, nil
		case len(unresolved) == 0:
			return "", message.Errorf(message.InvalidArgument, "no entry of --peers %s is an address of this node; add it to the list, or name its entry with --advertise", list)
		}

		why := fmt.Sprintf("this node is not in --peers, unless it is one of the names that do not resolve (%s); --advertise avoids the lookup",
			strings.Join(unresolved, ", "))
		const conflict = false // nothing need be misconfigured, so this is logged as information
		waiting.report(why, conflict)
		if !wait.Sleep(ctx, time.Second) {
			return "", ctx.Err()
		}
	}
}

// localEntries returns the peers that resolve to listen, or to this machine if listen names no host. If it had to use the name
// server, it also returns the names that do not resolve.
func localEntries(ctx context.Context, peers []string, listen string) (mine, unresolved []string) {
	ours := localhost.Address // reports whether an IP address is this node's; by default, any address of this machine is
	if host := founding.HostOf(listen); !unspecified(host) {
		bound, _ := lookUp(ctx, host)
		ours = func(a netip.Addr) bool { return slices.Contains(bound, a) }
	}

	if listen != "" { // --listen fixes the port, so only the entries with that port can be this node
		peers = slices.DeleteFunc(slices.Clone(peers), func(p string) bool { return portOf(p) != portOf(listen) })
	}

	// Try what needs no name server first: it is enough on most hosts, and cannot be slow.
	for _, p := range peers {
		host := founding.HostOf(p)
		var local bool
		if ip, err := netip.ParseAddr(host); err == nil {
			local = ours(ip)
		} else {
			short, _, _ := strings.Cut(host, ".")
			local = localhost.Name(host) || localhost.Name(short) // it is this machine's name
		}
		if local {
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
	for _, address := range slices.Concat(s.Join, s.me.Known) { // Known has the members' addresses from the last run
		if u, err := url.Parse(address); err == nil && u.Host != "" { // --join also takes a URL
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
			source := founding.HostOf(c.LocalAddr().String())
			return net.JoinHostPort(source, "0"), nil
		}
		if failure == nil {
			failure = message.Errorf(message.Unavailable, "cannot reach a node at %s: %v", address, cause(err))
		}
	}

	// There is no route. A member still starts, on its last known address (DAEMON3).
	for _, n := range s.me.Nodes {
		if n.ID == s.me.ID && n.Address != "" {
			return net.JoinHostPort(founding.HostOf(n.Address), "0"), nil
		}
	}
	return "", failure
}
