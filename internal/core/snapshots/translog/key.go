package translog

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/mod/sumdb/note"

	"dmalloc/message"
)

// kind is the signature type of a key, as c2sp.org/signed-note numbers it.
type kind byte

const (
	kindSignature   kind = 1 // a node's signature of the text
	kindCosignature kind = 4 // a witness's signature of the text and the time
)

// SeedSize is the number of random bytes in a key's seed.
const SeedSize = ed25519.SeedSize

// Key is an Ed25519 signing key. Its signatures are deterministic.
type Key struct {
	name    string
	kind    kind
	private ed25519.PrivateKey
}

// NodeName returns the name of a node's key.
func NodeName(cluster string, n message.NodeID) string { return nodeNamePrefix(cluster) + n.String() }

func nodeNamePrefix(cluster string) string { return "dmalloc/" + cluster + "/node/" }

// NewKey derives a node's key from a seed. name should come from NodeName.
func NewKey(name string, seed []byte) (*Key, error) { return newKey(name, kindSignature, seed) }

func newKey(name string, k kind, seed []byte) (*Key, error) {
	if len(seed) != SeedSize {
		return nil, message.Errorf(message.InvalidArgument, "the key seed is %d bytes long, expected %d", len(seed), SeedSize)
	}
	if !isName(name) {
		return nil, message.Errorf(message.InvalidArgument, "invalid key name %s: use letters, digits and punctuation, without spaces or +", message.Quote(name))
	}
	return &Key{name, k, ed25519.NewKeyFromSeed(seed)}, nil
}

// isName reports whether s is a valid key name. Names are printed, so they must not contain control characters.
func isName(s string) bool {
	forbidden := func(r rune) bool {
		return r == '+' || unicode.IsSpace(r) || !unicode.IsPrint(r)
	}
	return s != "" && utf8.ValidString(s) && !strings.ContainsFunc(s, forbidden)
}

// Public returns the public key, as a line of a key file.
func (k *Key) Public() string {
	body := k.publicBody()
	return fmt.Sprintf("%s+%08x+%s", k.name, keyID(k.name, body), base64.StdEncoding.EncodeToString(body))
}

// publicBody returns the encoded public key: its kind, followed by the raw key.
func (k *Key) publicBody() []byte {
	return append([]byte{byte(k.kind)}, k.private.Public().(ed25519.PublicKey)...)
}

// Private returns the private key, which signed registers also use. That is safe because they sign only digests, which are
// shorter than any text that this package signs. A signature for one purpose is therefore never valid for the other.
func (k *Key) Private() ed25519.PrivateKey { return k.private }

// PublicOf extracts the raw public key from the output of Public.
func PublicOf(line string) (message.PublicKey, error) {
	v, err := parsePublic(line)
	if err != nil {
		return message.PublicKey{}, err
	}
	return message.PublicKey(v.public), nil
}

// Name returns the key's name.
func (k *Key) Name() string { return k.name }

// KeyHash returns the ID that distinguishes keys with the same name. Name, KeyHash and Sign implement note.Signer.
func (k *Key) KeyHash() uint32 {
	return keyID(k.name, k.publicBody())
}

// Sign signs text.
func (k *Key) Sign(text []byte) ([]byte, error) { return ed25519.Sign(k.private, text), nil }

// keyID returns the first 4 bytes of the hash of a key's name and its encoded public key.
func keyID(name string, body []byte) uint32 {
	sum := sha256.Sum256(append([]byte(name+"\n"), body...))
	return binary.BigEndian.Uint32(sum[:])
}

// verifier is a public key.
type verifier struct {
	name   string
	id     uint32
	kind   kind
	public ed25519.PublicKey
}

// parsePublic reads what Public writes: NAME+ID+BODY, with the ID in 8 hexadecimal digits and the body in base64.
func parsePublic(line string) (*verifier, error) {
	parts := strings.SplitN(line, "+", 3)
	if len(parts) != 3 {
		return nil, wrongKey(line, "it has a name, 8 hexadecimal digits and the key in base64, with + between them")
	}

	name := parts[0]
	digits := parts[1]
	id, idErr := strconv.ParseUint(digits, 16, 32)
	body, bodyErr := base64.StdEncoding.Strict().DecodeString(parts[2])
	validID := idErr == nil && len(digits) == 8
	validBody := bodyErr == nil && len(body) > 0
	if !isName(name) || !validID || !validBody {
		return nil, wrongKey(line, "it has a name, 8 hexadecimal digits and the key in base64, with + between them")
	}
	if uint32(id) != keyID(name, body) {
		return nil, wrongKey(line, "its digits do not fit to its name and key, so one of them was changed")
	}

	keyKind := kind(body[0])
	knownKind := keyKind == kindSignature || keyKind == kindCosignature
	if !knownKind || len(body) != 1+ed25519.PublicKeySize {
		return nil, wrongKey(line, "it is of kind %d, and this program knows Ed25519 alone (1 for a node, 4 for a witness)", body[0])
	}
	return &verifier{name: name, id: uint32(id), kind: keyKind, public: body[1:]}, nil
}

// wrongKey returns the error for a line that is not a valid public key. The directory stores these texts as replicated state, so
// they cannot change, and refusal.RewordError rewords them for users.
func wrongKey(line, format string, args ...any) error {
	return message.Errorf(message.InvalidArgument, "%s is no key: "+format, append([]any{message.Quote(line)}, args...)...)
}

func (v *verifier) Name() string    { return v.name }
func (v *verifier) KeyHash() uint32 { return v.id }

// Verify checks a signature of text. A cosignature starts with an 8-byte timestamp, which is signed too.
func (v *verifier) Verify(text, signature []byte) bool {
	if v.kind == kindCosignature {
		if len(signature) != 8+ed25519.SignatureSize {
			return false
		}
		timestamp := binary.BigEndian.Uint64(signature)
		text = cosigned(timestamp, text)
		signature = signature[8:]
	}
	return ed25519.Verify(v.public, text, signature)
}

// cosigned returns the message that a witness signs at the given time.
func cosigned(unix uint64, text []byte) []byte {
	return append(fmt.Appendf(nil, "cosignature/v1\ntime %d\n", unix), text...)
}

// cosigner signs as a witness, with a timestamp.
type cosigner struct {
	*Key
	unix uint64
}

func (c cosigner) Sign(text []byte) ([]byte, error) {
	timestamp := binary.BigEndian.AppendUint64(nil, c.unix)
	signature := ed25519.Sign(c.private, cosigned(c.unix, text))
	return append(timestamp, signature...), nil
}

var (
	_ note.Signer   = (*Key)(nil)
	_ note.Signer   = cosigner{}
	_ note.Verifier = (*verifier)(nil)
)
