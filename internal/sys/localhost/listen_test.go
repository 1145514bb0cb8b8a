package localhost

import (
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"

	"dmalloc/internal/sys/platform"
)

// The check never binds, so it finds on Linux what it finds on macOS, where a bind would succeed.
func TestServedPortIsInUse(t *testing.T) {
	other, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	address := other.Addr().String()
	_, port, _ := net.SplitHostPort(address)
	for _, host := range []string{"127.0.0.1", "localhost", "0.0.0.0", "::", ""} {
		if err := checkUnserved(net.JoinHostPort(host, port)); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("host %q: got %v, want EADDRINUSE", host, err)
		}
	}
	_, err = Listen(address)
	_, fromBind := errors.AsType[*net.OpError](err)
	if !errors.Is(err, syscall.EADDRINUSE) || fromBind != platform.Native {
		t.Errorf("Listen: %v; only Linux may rely on the bind to fail", err)
	}
}

func TestUnservedPortPasses(t *testing.T) {
	// The local port of a connection has no listener, and no other test can take it meanwhile.
	l, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}).Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, address := range []string{c.LocalAddr().String(), "127.0.0.1:0", "127.0.0.1"} {
		if err := checkUnserved(address); err != nil {
			t.Errorf("%s: %v", address, err)
		}
	}
}

func TestPortHint(t *testing.T) {
	if hint := PortHint("127.0.0.1:7000"); strings.Contains(hint, "AirPlay") == platform.Native {
		t.Errorf("port 7000: %q", hint)
	}
	if hint := PortHint("127.0.0.1:7001"); hint != "" {
		t.Errorf("port 7001: %q", hint)
	}
}
