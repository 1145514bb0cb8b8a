package localhost

import (
	"fmt"
	"net"
	"syscall"
	"time"

	"dmalloc/internal/sys/platform"
)

const (
	airPlayPort  = "7000"
	probeTimeout = 250 * time.Millisecond // only a firewall that drops packets makes a local connection wait
)

// Listen is net.Listen for TCP, but fails with EADDRINUSE whenever another program already serves the address.
//
// Linux refuses such a bind. macOS lets one program bind a specific address while another has the wildcard address, as AirPlay
// does on port 7000. Clients would then reach the other program at other addresses, and whenever this one is down.
func Listen(address string) (net.Listener, error) {
	if !platform.Native { // not Linux
		if err := checkUnserved(address); err != nil {
			return nil, err
		}
	}
	return net.Listen("tcp", address)
}

// checkUnserved returns an error if an address of this machine accepts a connection. Binding the wildcard address would find
// the conflict too, but can make the firewall of macOS ask the user for permission.
func checkUnserved(address string) error {
	to, err := net.ResolveTCPAddr("tcp", address)
	if err != nil || to.Port == 0 {
		return nil // net.Listen reports an invalid address
	}
	if to.IP == nil || to.IP.IsUnspecified() {
		to.IP = net.IPv4(127, 0, 0, 1)
	}
	if !Address(to.AddrPort().Addr()) { // the address is not one of this machine's
		return nil // net.Listen reports that, too
	}

	c, err := net.DialTimeout("tcp", to.String(), probeTimeout)
	if err != nil {
		return nil // nobody answers, so the address is free
	}
	_ = c.Close()
	return fmt.Errorf("%w%s", syscall.EADDRINUSE, PortHint(address))
}

// PortHint returns a remark to append to the message that an address is in use, or "" if no well-known program uses the port. On
// Linux, where platform.Native is true, it always returns "".
func PortHint(address string) string {
	if _, port, _ := net.SplitHostPort(address); port != airPlayPort || platform.Native {
		return ""
	}
	return " (on macOS, AirPlay Receiver uses this port; you can turn it off in System Settings)"
}
