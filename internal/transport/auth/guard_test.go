package auth

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
)

func entry(token, scopes string) []byte {
	k := KeyOf(token)
	return append(k[:], scopes...)
}

var guard = NewGuard([][]byte{entry("page", "documents:todo"), entry("alice", ""), entry("bob", "")})

func TestHandshake(t *testing.T) {
	for name, c := range map[string]struct {
		keys      []Key
		challenge uint64
		binding   string
		want      error
	}{
		"full token":       {[]Key{KeyOf("bob")}, 7, "node 1", nil},
		"one of several":   {[]Key{KeyOf("page"), KeyOf("eve"), KeyOf("alice")}, 7, "node 1", nil},
		"AUTH1: scoped":    {[]Key{KeyOf("page")}, 7, "node 1", ErrScopedToken},
		"unknown":          {[]Key{KeyOf("eve")}, 7, "node 1", ErrUnknownToken},
		"AUTH2: replayed":  {[]Key{KeyOf("bob")}, 8, "node 1", ErrUnknownToken},
		"AUTH2: forwarded": {[]Key{KeyOf("bob")}, 7, "node 2", ErrUnknownToken},
	} {
		dialer, listener := net.Pipe()
		verdict := make(chan error, 1)
		go func() { verdict <- guard.Verify(listener, 7, []byte("node 1")) }()
		if got, verified := Prove(dialer, c.keys, c.challenge, []byte(c.binding)), <-verdict; got != c.want || verified != c.want {
			t.Errorf("%s: Prove = %v, Verify = %v, want %v", name, got, verified, c.want)
		}
	}
}

// AUTH2: a listener without keys cannot send the dialer's proof back as its own.
func TestReflectedProof(t *testing.T) {
	dialer, listener := net.Pipe()
	go func() {
		b := make([]byte, 10+len(proof{}))
		_, _ = io.ReadFull(listener, b)
		_, _ = listener.Write(append([]byte{verdictAccepted}, b[10:]...))
	}()
	if err := Prove(dialer, []Key{KeyOf("bob")}, 7, nil); !errors.Is(err, ErrImpostor) {
		t.Errorf("Prove = %v", err)
	}
}

func FuzzVerify(f *testing.F) {
	f.Add(make([]byte, 10))
	f.Add(append([]byte{1, 0, 0, 0, 0, 0, 0, 0, 1, 0}, entry("alice", "")...))
	f.Add(bytes.Repeat([]byte{0xff}, 64))
	f.Fuzz(func(t *testing.T, b []byte) {
		if guard.Verify(bytes.NewBuffer(b), NewChallenge(), nil) == nil {
			t.Errorf("%x was admitted without seeing the challenge", b)
		}
	})
}
