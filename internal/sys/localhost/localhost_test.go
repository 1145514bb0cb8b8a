package localhost

import (
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestLocalNames(t *testing.T) {
	const hosts = `127.0.0.1	localhost
127.0.1.1	alpha.example.com	alpha  # as Debian's installer writes it
::1		ip6-localhost
10.0.0.1	heap
10.0.0.2	beta
0.0.0.0		ads.example.com

# 127.0.0.1 commented
10.0.0.1	both
10.0.0.3	Both
nonsense	here
127.0.0.1
`
	isLocal := func(a netip.Addr) bool { return a.IsLoopback() || a == netip.MustParseAddr("10.0.0.1") }
	want := []string{"localhost", "alpha.example.com", "alpha", "ip6-localhost", "heap"}
	if got := localNames(strings.NewReader(hosts), isLocal); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestNameAndAddress(t *testing.T) {
	own, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"localhost": true, "LOCALHOST.": true, own: true, strings.ToUpper(own) + ".": true, "": false, "alpha.invalid": false, "localhost.example": false} {
		if Name(name) != want {
			t.Errorf("Name(%q) = %v", name, !want)
		}
	}
	for address, want := range map[string]bool{"127.0.0.1": true, "127.9.9.9": true, "::1": true, "::ffff:127.0.0.1": true, "192.0.2.1": false, "0.0.0.0": false} {
		if Address(netip.MustParseAddr(address)) != want {
			t.Errorf("Address(%s) = %v", address, !want)
		}
	}
}
