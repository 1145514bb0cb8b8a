package signed

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"

	"dmalloc/message"
)

type (
	// Digest is a SHA-256 hash.
	Digest [sha256.Size]byte
	// Nonce is chosen by the caller of a request, so that an old reply cannot be replayed.
	Nonce [32]byte
	// Signature is an Ed25519 signature.
	Signature [ed25519.SignatureSize]byte
)

// Key is a signing key.
type Key interface {
	Public() message.PublicKey
	Sign(Digest) Signature
}

// Verifier reports whether a signature of a digest is valid for a key.
type Verifier func(message.PublicKey, Digest, Signature) bool

// Verify is the Ed25519 Verifier.
func Verify(key message.PublicKey, d Digest, s Signature) bool {
	return ed25519.Verify(key[:], d[:], s[:])
}

// PrivateKey is an Ed25519 Key.
type PrivateKey ed25519.PrivateKey

// NewKey derives a key from ed25519.SeedSize random bytes.
func NewKey(seed []byte) PrivateKey { return PrivateKey(ed25519.NewKeyFromSeed(seed)) }

// Public returns the public key.
func (k PrivateKey) Public() message.PublicKey { return message.PublicKey(k[ed25519.SeedSize:]) }

// Sign signs a digest.
func (k PrivateKey) Sign(d Digest) Signature {
	return Signature(ed25519.Sign(ed25519.PrivateKey(k), d[:]))
}

// Claim is the type of a Statement.
type Claim uint8

const (
	Written   Claim = iota + 1 // by a writer: this tag has the value with the digest Seal
	Permitted                  // by a replica: the same, and the tag may be used
	Shown                      // by a replica: it stores this tag, and Seal covers the record in the reply
	Stored                     // by a replica: it stores this tag or a greater one
)

// Statement is a signed claim about a register.
type Statement struct {
	By       message.PublicKey
	Claim    Claim
	Register message.RegisterID
	Epoch    uint64
	Tag      message.Tag
	Seal     Digest
	Nonce    Nonce // of the request; zero in Written and Permitted, which go into certificates
	Sig      Signature
}

const (
	tagSize       = 8 + len(message.ClientID{}) + 8
	statementSize = len(message.PublicKey{}) + 1 + 9 + 8 + tagSize + len(Digest{}) + len(Nonce{}) + len(Signature{})
)

// signingDomain separates these signatures from everything else that a key signs.
const signingDomain = "dmalloc signed register 1\n"

// digest returns the hash to sign, which covers the cluster ID and the statement without its signature.
func (s *Statement) digest(cluster string) Digest {
	var buf [2 * statementSize]byte
	b := append(append(buf[:0], signingDomain...), cluster...)
	b = s.append(b)
	return sha256.Sum256(b[:len(b)-len(s.Sig)])
}

func (s *Statement) append(b []byte) []byte {
	b = append(append(b, s.By[:]...), byte(s.Claim), byte(s.Register.Space))
	b = binary.LittleEndian.AppendUint64(b, s.Register.Address)
	b = binary.LittleEndian.AppendUint64(b, s.Epoch)
	b = appendTag(b, s.Tag)
	return append(append(append(b, s.Seal[:]...), s.Nonce[:]...), s.Sig[:]...)
}

func appendTag(b []byte, t message.Tag) []byte {
	b = append(binary.LittleEndian.AppendUint64(b, t.TS), t.Writer[:]...)
	return binary.LittleEndian.AppendUint64(b, t.Op)
}

// reader decodes fixed-size fields. Past the end of the input it returns zeros and sets short.
type reader struct {
	rest  []byte
	short bool
}

func (r *reader) take(n int) []byte {
	if len(r.rest) < n {
		r.rest, r.short = nil, true
		return make([]byte, n)
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) number() uint64         { return binary.LittleEndian.Uint64(r.take(8)) }
func (r *reader) key() message.PublicKey { return message.PublicKey(r.take(len(message.PublicKey{}))) }
func (r *reader) digest() Digest         { return Digest(r.take(len(Digest{}))) }
func (r *reader) nonce() Nonce           { return Nonce(r.take(len(Nonce{}))) }
func (r *reader) signature() Signature   { return Signature(r.take(len(Signature{}))) }
func (r *reader) writer() message.ClientID {
	return message.ClientID(r.take(len(message.ClientID{})))
}

func (r *reader) tag() message.Tag {
	return message.Tag{TS: r.number(), Writer: r.writer(), Op: r.number()}
}

func (r *reader) statement() Statement {
	return Statement{By: r.key(), Claim: Claim(r.take(1)[0]), Register: message.RegisterID{Space: message.Space(r.take(1)[0]), Address: r.number()},
		Epoch: r.number(), Tag: r.tag(), Seal: r.digest(), Nonce: r.nonce(), Sig: r.signature()}
}
