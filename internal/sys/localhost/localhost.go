package localhost

import (
	"bufio"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
)

// Address reports whether a is a loopback address, or belongs to one of this machine's interfaces.
func Address(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	if a.IsLoopback() {
		return true
	}
	all, _ := net.InterfaceAddrs() // after an error, only loopback addresses count
	for _, x := range all {
		if n, ok := x.(*net.IPNet); ok {
			if own, ok := netip.AddrFromSlice(n.IP); ok && own.Unmap() == a {
				return true
			}
		}
	}
	return false
}

// Name reports whether a host name refers to this machine. It ignores case and a trailing dot.
func Name(name string) bool { return names()[fold(name)] }

// names returns the set of this machine's names. It is computed once, because /etc/hosts can be long when it serves as a
// blocklist.
var names = sync.OnceValue(func() map[string]bool {
	all := map[string]bool{"localhost": true}
	if own, err := os.Hostname(); err == nil && own != "" {
		all[fold(own)] = true
		short, _, _ := strings.Cut(own, ".")
		all[fold(short)] = true
	}
	if f, err := os.Open("/etc/hosts"); err == nil {
		defer f.Close()
		for _, name := range localNames(f, Address) {
			all[fold(name)] = true
		}
	}
	return all
})

// fold normalizes a host name for comparison.
func fold(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// localNames returns the names that a hosts file maps to local addresses. It omits a name that also has a nonlocal address,
// because the resolver may return that one.
func localNames(r io.Reader, isLocal func(netip.Addr) bool) []string {
	var found []string
	nonlocal := map[string]bool{}  // names that have another machine's address
	known := map[netip.Addr]bool{} // caches isLocal
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		line, _, _ := strings.Cut(lines.Text(), "#")
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		a, err := netip.ParseAddr(words[0])
		if err != nil {
			continue
		}

		own, seen := known[a]
		if !seen {
			own = isLocal(a)
			known[a] = own
		}
		for _, name := range words[1:] {
			if own {
				found = append(found, name)
			} else {
				nonlocal[fold(name)] = true
			}
		}
	}

	mine := found[:0]
	for _, name := range found {
		if !nonlocal[fold(name)] {
			mine = append(mine, name)
		}
	}
	return mine
}
