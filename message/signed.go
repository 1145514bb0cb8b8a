package message

import (
	"crypto/sha256"
	"encoding/hex"
)

// This file has the types of section 22: signed registers, which tolerate Byzantine replicas.

const (
	// MaxSigned is the maximum size of a signed register's value, in bytes. Signatures take the rest of a message.
	MaxSigned = MaxData - 1024
	// MaxWriters is the maximum number of active writer keys in the directory, and also of banned ones.
	MaxWriters = 1024
)

// PublicKey is an Ed25519 public key. Its text form is 64 hexadecimal digits.
type PublicKey [32]byte

func (k PublicKey) String() string { return hex.EncodeToString(k[:]) }

// Writer returns the ID that represents the key in tags: the first 16 bytes of its SHA-256.
func (k PublicKey) Writer() ClientID {
	sum := sha256.Sum256(k[:])
	return ClientID(sum[:])
}

// MarshalText encodes the key in hexadecimal.
func (k PublicKey) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText is the inverse of MarshalText.
func (k *PublicKey) UnmarshalText(text []byte) error {
	b, err := hex.DecodeString(string(text))
	if err != nil || len(b) != len(k) {
		return Errorf(InvalidArgument, "invalid public key %s: expected 64 hexadecimal digits", Quote(string(text)))
	}
	*k = PublicKey(b)
	return nil
}

// Signer is a member that stores signed registers, with its key. The directory never removes it, because values outlive the
// members that certified them.
type Signer struct {
	Member
	Key PublicKey `json:"key,omitzero"` // zero until its node has started
	// Epochs lists, alternately, the epochs in which it joined and left Registers.Members. The slice is never modified in place.
	Epochs []uint64 `json:"epochs,omitempty"`
}

// In reports whether the signer was in Registers.Members in the given epoch.
func (s *Signer) In(epoch uint64) (member bool) {
	for _, e := range s.Epochs {
		if e <= epoch {
			member = !member // it joined or left in epoch e
		}
	}
	return member
}

// Writer is a key that writes signed registers.
type Writer struct {
	Key     PublicKey `json:"key"`
	Name    string    `json:"name,omitempty"`     // how its process describes itself, for display
	Node    *NodeID   `json:"node,omitempty"`     // the node that uses the key for HTTP and jobs; nil for a client's key
	ShutOut bool      `json:"shut_out,omitempty"` // the key is banned from writing
}

// The steps of REGKEY, in its Value. Its Data is a Writer.
const (
	KeyRegister   = iota // register the key as a writer
	KeyUnregister        // unregister it, because its process is exiting
	KeyBan               // ban it from writing
	KeyUnban             // lift the ban
)

// The steps of REGLIARS, in its Value.
const (
	LiarsList    = iota // return all evidence of Byzantine behavior that the node stores
	LiarsAccuse         // verify and store the evidence in Data
	LiarsForgive        // drop the evidence against node Size
)
