//go:build !portable

package transport

import (
	"errors"
	"net"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

func ownerGuard() *auth.Guard {
	const insecure = false
	return auth.NewGuard(nil).OrOwner(insecure)
}

// otherUsersListener gives each accepted socket to another Unix user, as if that user's process listened.
type otherUsersListener struct{ net.Listener }

func (l otherUsersListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		return nil, err
	}
	const nobody = 65534
	var chownErr error
	err = raw.Control(func(fd uintptr) { chownErr = unix.Fchown(int(fd), nobody, nobody) })
	return c, errors.Join(err, chownErr)
}

// TRANSPORT11
func TestOwnerOnlyNodeRefusesUnidentifiedNodes(t *testing.T) {
	w := newNetwork(t, 2, nil, func(c *Config) {
		c.Guard = ownerGuard()
		c.Limits = Limits{HandshakeTimeout: testTimeout, Dial: testTimeout}
		if c.Self == 1 {
			c.Listener = farListener{c.Listener}
		}
	})
	mustCall(t, w.nodes[1], 0, request(1, ""))

	for class := range numClasses {
		_, _, err := w.nodes[0].dial(testContext(t), w.peers[1].Address, nodeHello(0, class, 1))
		if !errors.Is(err, auth.ErrUnknownUser) {
			t.Errorf("a %s connection: %v", class, err)
		}
	}
}

// TRANSPORT11. Any user can listen on the port of a node that is down.
func TestNobodySendsToAnotherUsersListener(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can create another user's socket")
	}
	w := newNetwork(t, 2, nil, func(c *Config) {
		c.Limits = Limits{HandshakeTimeout: testTimeout, Dial: testTimeout}
		if c.Self == 0 {
			c.Guard = ownerGuard()
		} else {
			c.Listener = otherUsersListener{c.Listener}
		}
	})

	client := w.client(t, 0, 1)
	mustCall(t, client, 0, request(1, ""))
	for name, sender := range map[string]*Transport{"a node": w.nodes[0], "a client": client} {
		if _, err := sender.Call(testContext(t), 1, request(1, ""), nil); !errors.Is(err, auth.ErrOtherListener) {
			t.Errorf("%s: %v", name, err)
		}
	}

	// A client may still choose another user's cluster.
	if a := mustCall(t, w.client(t, 1), 1, request(1, "")); a.Status != message.Done {
		t.Error(a.Err())
	}
}
