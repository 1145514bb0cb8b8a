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

// Address says whether an address leads to this machine: a loopback one, or one of an interface.
func Address(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	if a.IsLoopback() {
		return true
	}
	all, _ := net.InterfaceAddrs() // without them only loopback is known to lead here
	for _, x := range all {
		if n, ok := x.(*net.IPNet); ok {
			if own, ok := netip.AddrFromSlice(n.IP); ok && own.Unmap() == a {
				return true
			}
		}
	}
	return false
}

// Name says whether a host name, in any case and with or without a final dot, is this machine's.
func Name(name string) bool { return names()[fold(name)] }

// names are read once: the file may be long, for some people list there what their machine is never to reach.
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

func fold(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// leading are the names in a file such as /etc/hosts whose addresses are ours. A name with another address, too, is
// another machine's for whom the resolver gives that one: it is left out.
func localNames(r io.Reader, isLocal func(netip.Addr) bool) []string {
	var found []string
	others := map[string]bool{}
	known := map[netip.Addr]bool{}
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
				others[fold(name)] = true
			}
		}
	}
	mine := found[:0]
	for _, name := range found {
		if !others[fold(name)] {
			mine = append(mine, name)
		}
	}
	return mine
}
