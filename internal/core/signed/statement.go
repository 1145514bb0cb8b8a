package signed

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"

	"dmalloc/message"
)

type (
	// Digest is a SHA-256.
	Digest [sha256.Size]byte
	// Nonce is drawn by whoever asks, so that an answer of earlier cannot be passed off as a new one.
	Nonce [32]byte
	// Signature is one of Ed25519.
	Signature [ed25519.SignatureSize]byte
)

// Key signs.
type Key interface {
	Public() message.PublicKey
	Sign(Digest) Signature
}

// Verifier says whether a key has signed a digest.
type Verifier func(message.PublicKey, Digest, Signature) bool

// Verify is the Verifier of Ed25519.
func Verify(key message.PublicKey, d Digest, s Signature) bool {
	return ed25519.Verify(key[:], d[:], s[:])
}

// PrivateKey is a Key of Ed25519.
type PrivateKey ed25519.PrivateKey

// NewKey makes a key of ed25519.SeedSize random bytes.
func NewKey(seed []byte) PrivateKey { return PrivateKey(ed25519.NewKeyFromSeed(seed)) }

// Public is the key for those who check.
func (k PrivateKey) Public() message.PublicKey { return message.PublicKey(k[ed25519.SeedSize:]) }

// Sign signs a digest.
func (k PrivateKey) Sign(d Digest) Signature {
	return Signature(ed25519.Sign(ed25519.PrivateKey(k), d[:]))
}

// Claim is what a statement says.
type Claim uint8

const (
	Written   Claim = iota + 1 // by a writer: this tag has the value with the digest Seal
	Permitted                  // by a replica: the same, and the tag may be used
	Shown                      // by a replica: my disk has this tag; Seal is that of the record which goes with the answer
	Stored                     // by a replica: my disk has this tag or a greater one
)

// Statement is a claim about a register, with the signature of whoever makes it.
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

// purpose keeps these signatures apart from all else that a key signs.
const signingDomain = "dmalloc signed register 1\n"

// digest is what is signed: the statement without its signature, and in which cluster it is made.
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

// reader takes fields of fixed sizes from bytes. Behind their end it gives zeros, and is short from then on.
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
