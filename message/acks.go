package message

// Acks says how many owners of a company must apply a change to the heap before it is acknowledged. An allocation keeps the same
// value for its whole lifetime.
type Acks uint8

const (
	AcksDefault  Acks = iota // use the cluster's setting
	AcksMajority             // a majority of the owners
	AcksAll                  // all voting owners

	acksEnd
)

var acksNames = [...]string{AcksDefault: "", AcksMajority: "majority", AcksAll: "all"}

func (a Acks) String() string {
	if a < acksEnd {
		return acksNames[a]
	}
	return "unknown"
}

// Valid reports whether a is one of the defined values.
func (a Acks) Valid() bool { return a < acksEnd }

// MarshalText encodes a as its name.
func (a Acks) MarshalText() ([]byte, error) { return []byte(a.String()), nil }

// UnmarshalText accepts the same names as ParseAcks, and empty text for AcksDefault.
func (a *Acks) UnmarshalText(b []byte) (err error) {
	*a = AcksDefault
	if len(b) > 0 {
		*a, err = ParseAcks(string(b))
	}
	return err
}

// ParseAcks parses "majority" or "all".
func ParseAcks(word string) (Acks, error) {
	for a := AcksMajority; a < acksEnd; a++ {
		if word == acksNames[a] {
			return a, nil
		}
	}
	return AcksDefault, Errorf(InvalidArgument, "invalid acks setting %s: expected majority or all", Quote(word))
}

// All reports whether every voting owner must apply a change, given the cluster's acks setting.
func (a Acks) All(setting string) bool {
	if a == AcksDefault {
		return setting == acksNames[AcksAll]
	}
	return a == AcksAll
}
