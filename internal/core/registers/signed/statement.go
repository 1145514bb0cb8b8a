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
	Permitted                  // by a replica: it permits this tag for the value with the digest Seal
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

// The encoded sizes of a tag and a statement, in bytes.
const (
	tagSize = 8 + len(message.ClientID{}) + 8 // TS, Writer, Op

	statementSize = len(message.PublicKey{}) + // By
		1 + // Claim
		9 + // Register: Space and Address
		8 + // Epoch
		tagSize + // Tag
		len(Digest{}) + // Seal
		len(Nonce{}) + // Nonce
		len(Signature{}) // Sig
)

// signingDomain separates these signatures from everything else that a key signs.
const signingDomain = "dmalloc signed register 1\n"

// digest returns the hash to sign, which covers the cluster ID and the statement without its signature.
func (s *Statement) digest(cluster string) Digest {
	var buf [2 * statementSize]byte
	b := append(buf[:0], signingDomain...)
	b = append(b, cluster...)
	b = s.append(b)
	return sha256.Sum256(b[:len(b)-len(s.Sig)])
}

// append appends the encoded statement to b. The signature comes last, so that digest can leave it out.
func (s *Statement) append(b []byte) []byte {
	b = append(b, s.By[:]...)
	b = append(b, byte(s.Claim), byte(s.Register.Space))
	b = binary.LittleEndian.AppendUint64(b, s.Register.Address)
	b = binary.LittleEndian.AppendUint64(b, s.Epoch)
	b = appendTag(b, s.Tag)
	b = append(b, s.Seal[:]...)
	b = append(b, s.Nonce[:]...)
	return append(b, s.Sig[:]...)
}

func appendTag(b []byte, t message.Tag) []byte {
	b = binary.LittleEndian.AppendUint64(b, t.TS)
	b = append(b, t.Writer[:]...)
	return binary.LittleEndian.AppendUint64(b, t.Op)
}

// reader decodes fixed-size fields. Past the end of the input it returns zeros and sets short.
type reader struct {
	rest  []byte
	short bool
}

// take consumes the next n bytes.
func (r *reader) take(n int) []byte {
	if len(r.rest) < n {
		r.rest = nil
		r.short = true
		return make([]byte, n)
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) uint8() uint8           { return r.take(1)[0] }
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

// statement is the inverse of Statement.append.
func (r *reader) statement() Statement {
	var s Statement
	s.By = r.key()
	s.Claim = Claim(r.uint8())
	s.Register.Space = message.Space(r.uint8())
	s.Register.Address = r.number()
	s.Epoch = r.number()
	s.Tag = r.tag()
	s.Seal = r.digest()
	s.Nonce = r.nonce()
	s.Sig = r.signature()
	return s
}
