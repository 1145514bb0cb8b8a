//go:build linux

package mapd

import (
	"errors"
	"net"
	"testing"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

func workerWithToken(node message.NodeID, token string) *worker {
	w := &worker{self: message.Mapper{Node: node, Session: 7}}
	if key := auth.KeyOf(token); token != "" {
		w.guard = auth.NewGuard([][]byte{key[:]})
	}
	w.config.Store(&config{Config: ctlsock.Config{Cluster: "0123456789abcdef"}})
	return w
}

// AUTH5. A pipe has no Unix user, so it is not the owner's.
func TestWorkersWithoutTokensAdmitOnlyTheirUser(t *testing.T) {
	for guarded, want := range map[string]error{"listener": auth.ErrNoToken, "dialer": auth.ErrOtherListener} {
		workers := map[string]*worker{"dialer": workerWithToken(0, ""), "listener": workerWithToken(1, "")}
		const insecure = false
		workers[guarded].guard = auth.NewGuard(nil).OrOwner(insecure)

		near, far := net.Pipe()
		admitted := make(chan error, 1)
		go func() {
			_, err := workers["listener"].admit(far)
			admitted <- err
		}()
		_, err := workers["dialer"].greet(near, workers["dialer"].hello(1, true))
		_ = near.Close()

		if refusal := <-admitted; !errors.Is(err, want) || (guarded == "listener" && refusal == nil) {
			t.Errorf("with a guarded %s, the dialer got %v and the listener %v; want %v", guarded, err, refusal, want)
		}
	}
}

// A pipe has no Unix user, so each side takes the other for another machine.
func TestPeersNeedAToken(t *testing.T) {
	for _, c := range []struct {
		dialer, listener string
		want             error
	}{
		{"", "", nil},
		{"admin", "admin", nil},
		{"", "admin", auth.ErrNoToken},
		{"other", "admin", auth.ErrUnknownToken},
		{"admin", "", auth.ErrImpostor},
	} {
		near, far := net.Pipe()
		admitted := make(chan error, 1)
		go func() { _, err := workerWithToken(1, c.listener).admit(far); admitted <- err }()
		w := workerWithToken(0, c.dialer)
		_, err := w.greet(near, w.hello(1, true))
		if err != nil {
			_ = near.Close()
		}
		if refusal := <-admitted; !errors.Is(err, c.want) || c.listener != "" && (refusal == nil) != (c.want == nil) {
			t.Errorf("%+v: the dialer got %v, the listener %v", c, err, refusal)
		}
	}
}
