package transport

import (
	"encoding/binary"
	"encoding/json"
	"io"
	"net"

	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// This file adds package auth to the exchange of hellos (TRANSPORT11).

// LauncherRealm is Config.Realm for the launcher's port, which has the same id as node 0.
const LauncherRealm = "launcher"

const (
	// tokensFollow is set in the class byte of a listener's hello if its token list comes next: a u32 length, then JSON.
	// Older programs ignore both, because they close the connection of Identify after the hello.
	tokensFollow class = 0x80
	maxTokenList       = 8 << 20 // bytes
)

// challenge is a refuse frame with an id other than 0. Older programs take it for a refusal and show its text.
type challenge uint64

func (challenge) Error() string { return auth.ErrNoToken.Error() }

// welcome is a listener's hello, and what the handshake showed about its guard.
type welcome struct {
	hello
	guarded bool
	tokens  [][]byte
}

// binding ties a proof to the hello, so that a process that has taken over a dead node's port cannot use it elsewhere.
func (t *Transport) binding(h hello) []byte { return h.frame().append([]byte(t.cfg.Realm)) }

// authenticate decides whether the sender of a hello may go on. sameUser is true if it was admitted for its Unix user.
func (t *Transport) authenticate(nc net.Conn, h hello) (sameUser bool, err error) {
	if t.cfg.Guard == nil {
		return false, nil
	}
	if auth.SameUser(nc) {
		return true, nil
	}
	f := refusalFrame(t.cfg.Self, message.Errorf(message.Forbidden, "%v", auth.ErrNoToken))
	f.id = auth.NewChallenge()
	if _, err := nc.Write(f.append(nil)); err != nil {
		return false, err
	}
	return false, t.cfg.Guard.Verify(nc, f.id, t.binding(h))
}

// awaitHello reads the listener's hello, and first answers its challenge if it sends one.
func (t *Transport) awaitHello(nc net.Conn, sent hello) (got welcome, err error) {
	got.hello, err = readHello(nc)
	if c, ok := err.(challenge); ok {
		if err := auth.Prove(nc, t.Keys(), uint64(c), t.binding(sent)); err != nil {
			return got, err
		}
		got.hello, err = readHello(nc)
		got.guarded = true
	} else if err == nil && t.cfg.Guard != nil && !auth.SameUser(nc) {
		return got, auth.ErrImpostor
	}
	if err == nil && got.class&tokensFollow != 0 {
		got.guarded = true
		if auth.SameUser(nc) { // a joining node must not accept tokens that a stranger chose
			got.tokens, err = readTokens(nc)
		}
	}
	return got, err
}

// Keys returns the keys with which this side answers challenges.
func (t *Transport) Keys() []auth.Key { return *t.keys.Load() }

func appendTokens(b []byte, tokens [][]byte) []byte {
	list := message.JSON(tokens)
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(list))), list...)
}

func readTokens(r io.Reader) (tokens [][]byte, err error) {
	var n uint32
	if err := binary.Read(r, binary.LittleEndian, &n); err != nil {
		return nil, err
	}
	list, err := io.ReadAll(io.LimitReader(r, int64(min(n, maxTokenList))))
	if err != nil {
		return nil, err
	}
	if json.Unmarshal(list, &tokens) != nil {
		return nil, malformed("the token list after the handshake is not valid JSON")
	}
	return tokens, nil
}
