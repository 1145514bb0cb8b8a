package transport

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"slices"

	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// This file adds authentication by tokens (package auth) to the exchange of hellos (TRANSPORT11):
//
//  1. The dialer sends its hello.
//  2. The listener admits a process of its own Unix user at once, unless the hello offers keys. Otherwise it sends a challenge.
//  3. The dialer proves that it has a key (the digest of a token), and the listener proves that it has the same key.
//  4. The listener sends its hello.
//
// authenticate is the listener's side, and awaitHello the dialer's. A listener without tokens skips steps 2 and 3. There are two
// additions for processes of the listener's own Unix user:
//
//   - A client can offer keys in its hello (keysOffered), so that its token's role limits its access.
//   - A client whose hello names no destination, as that of Identify, gets the listener's tokens after the hello (tokensFollow).
//     That is how a joining node on the same machine learns them.

// LauncherRealm is Config.Realm for the launcher's port. The launcher has the same ID as node 0, so without a realm, a proof
// that was made for one of them would also be valid for the other.
const LauncherRealm = "launcher"

const (
	// tokensFollow is set in the class byte of a listener's hello if its token list comes next: a u32 length, then JSON.
	tokensFollow class = 0x80
	maxTokenList       = 8 << 20 // bytes
)

// challenge is an authentication challenge, sent as a refuse frame with a nonzero ID.
type challenge uint64

func (challenge) Error() string { return auth.ErrNoToken.Error() }

// listenerHello is a listener's hello, with what the handshake showed about its guard.
type listenerHello struct {
	hello
	guarded bool     // the listener requires tokens
	tokens  [][]byte // the tokens that it has shared, or nil
}

// binding returns the bytes that a proof covers besides the challenge: the realm and the dialer's hello, which names the
// intended listener. A process that has taken over a dead node's port therefore cannot use the proofs that it receives with
// another node.
func (t *Transport) binding(h hello) []byte { return h.frame().append([]byte(t.cfg.Realm)) }

// credentials is what the handshake showed about the sender of a hello.
type credentials struct {
	access   message.Access
	sameUser bool            // it has full access, because it runs as this Unix user
	name     string          // for Peer.Credential
	valid    context.Context // ends when its token is revoked; nil if it needed none
	user     message.Caller  // its Unix user, in a cluster without credentials, if the kernel can tell
}

// authenticate decides whether to admit the sender of a hello, and with which access.
func (t *Transport) authenticate(nc net.Conn, h hello) (credentials, error) {
	if t.cfg.Guard.OwnerOnly() {
		return t.admitOwner(nc)
	}
	if t.cfg.Guard == nil { // a certificate decides, and without TLS everybody has full access
		c := credentials{access: t.certifiedAccess(nc)}
		if secure, ok := nc.(tlsConn); ok {
			c.name = auth.CertificateName(new(secure.ConnectionState()))
		} else {
			c.user = auth.LocalCaller(nc)
		}
		return c, nil
	}

	// own is the result for a process of this Unix user, which needs no token. If its hello offers keys, it is challenged anyway.
	own := credentials{access: message.Admin, sameUser: auth.SameUser(nc), name: "own Unix user"}
	if own.sameUser && !h.offersKeys() {
		return own, nil
	}

	// Send a challenge, which travels as the ID of a refuse frame. Admit then reads the dialer's proofs, and sends the verdict.
	f := refusalFrame(t.cfg.Self, message.Errorf(message.Forbidden, "%v", auth.ErrNoToken))
	f.id = auth.NewChallenge()
	if _, err := nc.Write(f.append(nil)); err != nil {
		return credentials{}, err
	}
	grant, err := t.cfg.Guard.Admit(nc, f.id, t.binding(h))

	// For this Unix user, a token can only reduce the access. If the token has no limiting role or is not accepted, the user keeps
	// full access.
	if own.sameUser {
		fullToken := err == nil && grant.Access() == message.Admin
		if fullToken || rejectedKeys(err) {
			return own, nil
		}
	}

	if errors.Is(err, io.EOF) { // a peer without keys hangs up
		err = auth.ErrNoToken
	}
	return credentials{access: grant.Access(), name: grant.Name, valid: grant.Valid}, err
}

// refused reports a peer whose credentials were not accepted.
func (t *Transport) refused(nc net.Conn, credential string, why error) {
	if t.cfg.Refused != nil {
		t.cfg.Refused(Peer{Address: nc.RemoteAddr().String(), Credential: credential}, "connect", why)
	}
}

// keysOffered is a flag that a client sends in the incarnation field of its hello, in place of its format. The flag
// asks for a challenge even if the client runs as the listener's Unix user, so that a token's role also limits that user.
const keysOffered = 1

func (h hello) offersKeys() bool { return h.from == message.NoNode && h.incarnation == keysOffered }

// offerKeys sets keysOffered in the hello of a client that has keys. It skips a client with a Guard, which is part of the
// cluster and is not limited by a role.
func (t *Transport) offerKeys(h hello) hello {
	if h.from == message.NoNode && t.cfg.Guard == nil && len(t.cfg.Keys) > 0 {
		h.incarnation = keysOffered
	}
	return h
}

// rejectedKeys reports whether err means that the listener has seen the dialer's keys, and accepted none of them.
func rejectedKeys(err error) bool {
	return errors.Is(err, auth.ErrUnknownToken) || errors.Is(err, auth.ErrScopedToken)
}

// awaitHello reads the listener's hello, and first answers its challenge if it sends one.
func (t *Transport) awaitHello(nc net.Conn, sent hello) (got listenerHello, err error) {
	got.hello, err = readHello(nc)
	if c, ok := err.(challenge); ok { // readHello returns a challenge as an error
		refusal := auth.Prove(nc, t.Keys(), uint64(c), t.binding(sent))
		if refusal != nil {
			// A listener that rejects the offered keys still admits its own Unix user, so a hello may follow anyway.
			mayBeAdmitted := sent.offersKeys() && rejectedKeys(refusal)
			if !mayBeAdmitted {
				return got, refusal
			}
		}

		got.hello, err = readHello(nc)
		if err != nil && refusal != nil {
			return got, refusal
		}
		got.guarded = true
	} else if err == nil { // the listener has sent no challenge, so it has proved no key
		err = t.checkListenerUser(nc, got.hello)
	}

	// Read the node's tokens, if it shares them.
	if err == nil && got.class&tokensFollow != 0 {
		got.guarded = true
		got.tokens, err = readTokens(nc)
		if !auth.SameUser(nc) { // a joining node must not accept tokens that another user chose
			got.tokens = nil
		}
	}
	return got, err
}

// Keys returns the keys with which this side answers challenges.
func (t *Transport) Keys() []auth.Key { return slices.Concat(*t.keys.Load(), t.cfg.Guard.Keys()) }

// appendTokens appends a token list to b, in the format that tokensFollow describes.
func appendTokens(b []byte, tokens [][]byte) []byte {
	list := message.JSON(tokens)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(list)))
	return append(b, list...)
}

// readTokens is the inverse of appendTokens.
func readTokens(r io.Reader) (tokens [][]byte, err error) {
	var n uint32
	if err := binary.Read(r, binary.LittleEndian, &n); err != nil {
		return nil, err
	}
	list, err := io.ReadAll(io.LimitReader(r, int64(min(n, maxTokenList))))
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(list, &tokens); err != nil {
		return nil, malformed("the token list after the handshake is not valid JSON")
	}
	return tokens, nil
}
