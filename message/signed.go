package message

import (
	"crypto/sha256"
	"encoding/hex"
)

// The nouns of section 22 of the protocol: signed registers.

const (
	// MaxSigned is how many bytes a signed register holds. Its signatures take the rest of a message.
	MaxSigned = MaxData - 1024
	// MaxWriters is how many keys the directory lists that may write, and how many that are shut out.
	MaxWriters = 1024
)

// PublicKey is one of Ed25519. As text it has 64 hexadecimal digits.
type PublicKey [32]byte

func (k PublicKey) String() string { return hex.EncodeToString(k[:]) }

// Writer is the name that the key has in tags.
func (k PublicKey) Writer() ClientID {
	sum := sha256.Sum256(k[:])
	return ClientID(sum[:])
}

// MarshalText writes the digits.
func (k PublicKey) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText reads the digits.
func (k *PublicKey) UnmarshalText(text []byte) error {
	b, err := hex.DecodeString(string(text))
	if err != nil || len(b) != len(k) {
		return Errorf(InvalidArgument, "invalid public key %s: expected 64 hexadecimal digits", Quote(string(text)))
	}
	*k = PublicKey(b)
	return nil
}

// Signer is a member of signed registers with its key. The directory keeps it for ever, because values outlive the members that
// have certified them.
type Signer struct {
	Member
	Key PublicKey `json:"key,omitzero"` // zero until its node has started
	// Epochs are those in which it became one of Registers.Members and ceased to be one, in turns. The slice is replaced, never changed.
	Epochs []uint64 `json:"epochs,omitempty"`
}

// In says whether it was one of Registers.Members in an epoch.
func (s *Signer) In(epoch uint64) (is bool) {
	for _, e := range s.Epochs {
		if e <= epoch {
			is = !is
		}
	}
	return is
}

// Writer is a key that writes signed registers.
type Writer struct {
	Key     PublicKey `json:"key"`
	Name    string    `json:"name,omitempty"` // for people: what its process says of itself
	Node    *NodeID   `json:"node,omitempty"` // whose key it is, for HTTP and jobs; nil: a client's
	ShutOut bool      `json:"shut_out,omitempty"`
}

// The steps of REGKEY, in its Value. Its Data is a Writer.
const (
	KeyList  = iota // the key may write
	KeyLeave        // its process ends
	KeyShut         // it may not write any more
	KeyAdmit        // it may again
)

// The steps of REGLIARS, in its Value.
const (
	LiarsList    = iota // the answer has all evidence that the node keeps
	LiarsAccuse         // keep the evidence in Data
	LiarsForgive        // drop the evidence against node Size
)
