package auth

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"

	"dmalloc/message"
)

// This file implements both sides of the challenge and response that doc.go describes. The listener has a Guard, which holds the
// list of tokens, and calls Verify or Admit. The dialer calls Prove. A proof is an HMAC under a key, which is a token's digest.
// It covers the listener's challenge, the dialer's nonce, and a binding: bytes that name the listener that the dialer meant to
// reach (AUTH2).

// maxKeys limits the keys that a dialer may offer in one handshake. It is enough for two token files, because a node that has
// joined a cluster has its own tokens and those of the cluster.
const maxKeys = 2048

// Key is the SHA-256 digest of a token. It grants the same access as the token, except over HTTP, so it is a secret.
type Key [sha256.Size]byte

// KeyOf returns the key of a token.
func KeyOf(token string) Key { return sha256.Sum256([]byte(token)) }

// Refusal explains why a listener did not admit this side, and what to do. Its code is message.Forbidden.
type Refusal string

// The reasons for a refusal.
const (
	ErrNoToken Refusal = "the cluster was started with --token-file and admits only its own Unix user on the same machine, " +
		"or a caller with a token; " + howToSend
	ErrUnknownToken Refusal = "the token is not in the node's token file; " + howToSend
	ErrScopedToken  Refusal = "the token has scopes, so it works only over HTTP; " + howToSend
	ErrImpostor     Refusal = "the process at this address is not run by this Unix user and does not know the cluster's tokens; " +
		"check the address, and start every node with the same --token-file"

	// These three concern a cluster without tokens or certificates. A dialer shows at most 300 bytes of a refusal.
	ErrOtherUser     Refusal = "this cluster belongs to another Unix user, and admits only that user and root; " + howToShare
	ErrUnknownUser   Refusal = "this cluster admits only its own Unix user and root, and cannot tell who is connecting; " + howToShare
	ErrOtherListener Refusal = "the process at this address is not run by the cluster's Unix user; check the address, " +
		"and run all nodes as one user, or start them all with --token-file, --certs or --insecure"

	howToShare = "other callers need a token or a certificate, so start the cluster with --token-file or --certs, " +
		"or open it to everybody with --insecure"
	howToSend = "set DMALLOC_TOKEN to a token without scopes (in Go: client.Options.Token)"
)

func (r Refusal) Error() string { return string(r) }
func (r Refusal) Unwrap() error { return &message.Error{Code: message.Forbidden} }

// OwnerRefusal returns the refusal of CheckOwner that has this text, or nil. It recognizes one that a node has sent.
func OwnerRefusal(text string) error {
	if r := Refusal(text); r == ErrOtherUser || r == ErrUnknownUser {
		return r
	}
	return nil
}

// Guard decides which peers a listener admits. A nil Guard means that the port is open to all.
type Guard struct {
	list      atomic.Pointer[[]Grant]
	ownerOnly bool
}

// OrOwner returns the guard for a port without certificates. That is g if there are tokens. Otherwise it is a guard that admits only
// this Unix user and root (AUTH5), unless the user has chosen --insecure.
func (g *Guard) OrOwner(insecure bool) *Guard {
	if g != nil || insecure {
		return g
	}
	return &Guard{ownerOnly: true}
}

// OwnerOnly reports whether g has no tokens, and admits only this Unix user and root.
func (g *Guard) OwnerOnly() bool { return g != nil && g.ownerOnly }

// HasTokens reports whether g admits peers that prove a key.
func (g *Guard) HasTokens() bool { return g != nil && !g.ownerOnly }

// Trusts reports whether the peer of c needs no key.
func (g *Guard) Trusts(c net.Conn) bool {
	if g.OwnerOnly() {
		return CheckOwner(LocalCaller(c)) == nil
	}
	return g == nil || SameUser(c)
}

// CheckListener returns the reason why a dialer must not use a listener that has proved no key, or nil.
func (g *Guard) CheckListener(c net.Conn) error {
	switch {
	case g.Trusts(c):
		return nil
	case g.OwnerOnly():
		return ErrOtherListener
	}
	return ErrImpostor
}

// Grant is one token of a Guard.
type Grant struct {
	Entry []byte          // its key, followed by its role or scopes; converting it to a Key takes only the key
	Name  string          // its position in the list, which identifies it in logs without revealing anything about it
	Valid context.Context // ends when the token is removed, or its role or scopes change (AUTH4)

	revoke context.CancelFunc
}

// Access returns the token's role.
func (g Grant) Access() message.Access { return RoleIn(g.Entry) }

// A token is of one of three kinds: it has full access, it is limited by a role (read-only or read-write), or it has scopes,
// which only HTTP enforces. The part of Entry after the key tells them apart, and is empty for full access.

func (g Grant) full() bool    { return len(g.Entry) == sha256.Size }
func (g Grant) limited() bool { return g.Access() != message.Admin }
func (g Grant) scoped() bool  { return len(g.Entry) > sha256.Size && !g.limited() }

// RolePrefix introduces a role, in a token file and after a key in a list of tokens. Programs that predate roles treat it as a
// scope, and refuse the token.
const RolePrefix = "role:"

// RoleIn returns the role that follows the key in an entry of a token list. It is Admin if there is none.
func RoleIn(entry []byte) message.Access {
	for _, access := range []message.Access{message.ReadOnly, message.ReadWrite} {
		if len(entry) > sha256.Size && string(entry[sha256.Size:]) == RolePrefix+access.String() {
			return access
		}
	}
	return message.Admin
}

// NewGuard returns the guard for a list of tokens, or nil if the list is empty. Each entry is a key followed by the
// token's role or scopes, if it has any, as web.ReadTokens returns them.
func NewGuard(tokens [][]byte) *Guard {
	if len(tokens) == 0 {
		return nil
	}
	g := new(Guard)
	g.Replace(tokens)
	return g
}

// Replace changes the list of tokens, and revokes the grants of those that are no longer in it. Calls must not overlap. It does
// nothing on a nil Guard, which stays open to all, or on one that admits only its owner.
func (g *Guard) Replace(tokens [][]byte) {
	if g == nil || g.ownerOnly {
		return
	}
	known := map[string]Grant{}
	for _, grant := range g.Grants() {
		known[string(grant.Entry)] = grant
	}

	// A token that stays in the list keeps its grant, so that its connections stay open.
	next := make([]Grant, len(tokens))
	listed := map[string]bool{}
	for i, entry := range tokens {
		grant, ok := known[string(entry)]
		if !ok {
			grant.Entry = entry
			grant.Valid, grant.revoke = context.WithCancel(context.Background())
			known[string(entry)] = grant
		}
		grant.Name = fmt.Sprint("token ", i+1)
		next[i] = grant
		listed[string(entry)] = true
	}
	g.list.Store(&next)

	for entry, grant := range known {
		if !listed[entry] {
			grant.revoke()
		}
	}
}

// Grants returns the current tokens, in order. The caller must not change the list.
func (g *Guard) Grants() []Grant {
	if g == nil || g.list.Load() == nil {
		return nil
	}
	return *g.list.Load()
}

// Tokens returns the current list, in the form that NewGuard takes.
func (g *Guard) Tokens() (all [][]byte) {
	for _, t := range g.Grants() {
		all = append(all, t.Entry)
	}
	return all
}

// Keys returns the keys that have full access. Nodes present them to each other.
func (g *Guard) Keys() (all []Key) {
	for _, t := range g.Grants() {
		if t.full() && !slices.Contains(all, Key(t.Entry)) {
			all = append(all, Key(t.Entry))
		}
	}
	return all
}

// NewChallenge returns a random number other than 0.
func NewChallenge() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	return max(binary.LittleEndian.Uint64(b[:]), 1)
}

// The side that computes a proof, which the proof covers (AUTH2).
const (
	dialerSide = iota + 1
	listenerSide
)

// The listener's verdict on the dialer's proofs.
const (
	verdictAccepted = iota + 1
	verdictUnknown
	verdictScoped
)

// exchange is what the proofs of one handshake cover (AUTH2).
type exchange struct {
	challenge, nonce uint64
	binding          []byte
}

// proof is an HMAC that shows that its sender holds a key.
type proof [sha256.Size]byte

// sign returns the proof that one side holds k.
func (e exchange) sign(k Key, side byte) proof {
	head := []byte{side}
	head = binary.LittleEndian.AppendUint64(head, e.challenge)
	head = binary.LittleEndian.AppendUint64(head, e.nonce)

	h := hmac.New(sha256.New, k[:])
	h.Write(head)
	h.Write(e.binding)
	return proof(h.Sum(nil))
}

// proofHeader precedes the dialer's proofs.
type proofHeader struct {
	Nonce uint64
	Count uint16
}

// reply is the listener's answer to the dialer's proofs.
type reply struct {
	Verdict uint8
	Proof   proof
}

// Verify reads the peer's answer to a challenge, and tells the peer the verdict. It returns nil if the peer has
// proved a key with full access. Use it for a port that serves only nodes.
func (g *Guard) Verify(peer io.ReadWriter, challenge uint64, binding []byte) error {
	unlimited := slices.DeleteFunc(slices.Clone(g.Grants()), Grant.limited)
	_, err := admit(unlimited, peer, challenge, binding)
	return err
}

// Admit is like Verify, but also accepts the keys of tokens with a role. The caller must enforce the grant that it returns.
func (g *Guard) Admit(peer io.ReadWriter, challenge uint64, binding []byte) (Grant, error) {
	return admit(g.Grants(), peer, challenge, binding)
}

// admit reads the dialer's proofs, looks for a grant that one of them matches, and sends the verdict.
func admit(all []Grant, peer io.ReadWriter, challenge uint64, binding []byte) (Grant, error) {
	var head proofHeader
	if err := binary.Read(peer, binary.LittleEndian, &head); err != nil {
		return Grant{}, err
	}
	if head.Count > maxKeys {
		return Grant{}, ErrUnknownToken
	}

	// The timing of a lookup reveals nothing useful: the expected proofs differ with every challenge.
	offered := map[proof]bool{}
	for range head.Count {
		var p proof
		if _, err := io.ReadFull(peer, p[:]); err != nil {
			return Grant{}, err
		}
		offered[p] = true
	}

	// findOffered returns the index of the first token of a kind for which the dialer has sent the right proof, or -1.
	e := exchange{challenge: challenge, nonce: head.Nonce, binding: binding}
	findOffered := func(isKind func(Grant) bool) int {
		return slices.IndexFunc(all, func(g Grant) bool {
			return isKind(g) && offered[e.sign(Key(g.Entry), dialerSide)]
		})
	}

	// Prefer a token with full access to one with a role.
	i := findOffered(Grant.full)
	if i < 0 {
		i = findOffered(Grant.limited)
	}

	var grant Grant
	var r reply
	switch {
	case i >= 0:
		grant = all[i]
		r.Verdict = verdictAccepted
		r.Proof = e.sign(Key(grant.Entry), listenerSide)
	case findOffered(Grant.scoped) >= 0:
		r.Verdict = verdictScoped
	default:
		r.Verdict = verdictUnknown
	}

	if err := binary.Write(peer, binary.LittleEndian, r); err != nil {
		return Grant{}, err
	}
	return grant, r.err()
}

// err returns the refusal that the verdict stands for, or nil.
func (r reply) err() error {
	switch r.Verdict {
	case verdictAccepted:
		return nil
	case verdictScoped:
		return ErrScopedToken
	}
	return ErrUnknownToken
}

// Prove answers a listener's challenge. It returns nil if the listener accepts one of the keys and holds that key, too.
func Prove(peer io.ReadWriter, keys []Key, challenge uint64, binding []byte) error {
	if len(keys) == 0 {
		return ErrNoToken
	}
	keys = keys[:min(len(keys), maxKeys)]

	e := exchange{challenge: challenge, nonce: NewChallenge(), binding: binding} // the nonce challenges the listener in turn
	b := binary.LittleEndian.AppendUint64(nil, e.nonce)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(keys)))
	for _, k := range keys {
		p := e.sign(k, dialerSide)
		b = append(b, p[:]...)
	}
	if _, err := peer.Write(b); err != nil {
		return err
	}

	var r reply
	if err := binary.Read(peer, binary.LittleEndian, &r); err != nil {
		return err
	}
	if err := r.err(); err != nil {
		return err
	}

	// The listener must prove that it holds one of the keys, too.
	for _, k := range keys {
		want := e.sign(k, listenerSide)
		if hmac.Equal(want[:], r.Proof[:]) {
			return nil
		}
	}
	return ErrImpostor
}
