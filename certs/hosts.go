package certs

import (
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"dmalloc/message"
)

// maxHosts keeps a certificate well below the size limit of a TLS handshake.
const maxHosts = 1000

// hostNames holds a certificate's subject alternative names: the DNS names and IP addresses of the nodes.
type hostNames struct {
	dns []string
	ips []net.IP
}

// parseHosts splits hosts into DNS names and IP addresses, and removes duplicates. The loopback names always come first.
func parseHosts(hosts []string) (hostNames, error) {
	if len(hosts) > maxHosts {
		return hostNames{}, message.Errorf(message.InvalidArgument, "%d hosts were specified, but a certificate can list at most %d", len(hosts), maxHosts)
	}

	var n hostNames
	for _, h := range append([]string{"localhost", "127.0.0.1", "::1"}, hosts...) {
		if ip, err := netip.ParseAddr(h); err == nil && ip.Zone() == "" {
			n.addIP(net.IP(ip.Unmap().AsSlice()))
			continue
		}
		if !isHostName(h) {
			return hostNames{}, message.Errorf(message.InvalidArgument, "invalid host %q: expected a host name or IP address, without a port, brackets or a zone", h)
		}
		h = strings.ToLower(h)
		if !slices.Contains(n.dns, h) {
			n.dns = append(n.dns, h)
		}
	}
	return n, nil
}

func (n *hostNames) addIP(ip net.IP) {
	if !slices.ContainsFunc(n.ips, ip.Equal) {
		n.ips = append(n.ips, ip)
	}
}

// isHostName reports whether s is a valid host name without wildcards. DNS limits a name to 253 characters, and each of its
// dot-separated labels to 63.
func isHostName(s string) bool {
	if len(s) == 0 || len(s) > 253 {
		return false
	}
	for label := range strings.SplitSeq(s, ".") {
		if len(label) == 0 || len(label) > 63 || label[0] == '-' || label[len(label)-1] == '-' {
			return false
		}
		for _, r := range label {
			letter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
			digit := r >= '0' && r <= '9'
			if !letter && !digit && r != '-' && r != '_' {
				return false
			}
		}
	}
	return true
}

// existingHostNames returns the host names for renewing a role's certificate: those in its current certificate. If the role has no
// server certificate yet, as with a new node, it returns those in node 0's, or fallback if that is missing too.
func existingHostNames(dir string, r Role, fallback hostNames) (hostNames, error) {
	for _, from := range []Role{r, Node(0)} {
		path := filepath.Join(dir, from.certificate())
		if !from.serves() || !exists(path) {
			continue
		}
		list, _, err := readCertificates(path)
		if err != nil {
			return hostNames{}, err
		}
		return hostNames{dns: list[0].DNSNames, ips: list[0].IPAddresses}, nil
	}
	return fallback, nil
}
