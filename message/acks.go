package message

// Acks says how many owners of a company must have applied a change of the heap before it is acknowledged. An allocation has
// one, for as long as it lives.
type Acks uint8

const (
	AcksAsSet    Acks = iota // as many as the cluster's setting says
	AcksMajority             // more than half of them
	AcksAll                  // all that vote

	acksEnd
)

var acksNames = [...]string{AcksAsSet: "", AcksMajority: "majority", AcksAll: "all"}

func (a Acks) String() string {
	if a < acksEnd {
		return acksNames[a]
	}
	return "unknown"
}

// Valid says whether there is such a choice.
func (a Acks) Valid() bool { return a < acksEnd }

// MarshalText makes it a word in JSON.
func (a Acks) MarshalText() ([]byte, error) { return []byte(a.String()), nil }

// UnmarshalText takes what ParseAcks takes, and nothing for AcksAsSet.
func (a *Acks) UnmarshalText(b []byte) (err error) {
	if *a = AcksAsSet; len(b) > 0 {
		*a, err = ParseAcks(string(b))
	}
	return err
}

// ParseAcks reads "majority" or "all".
func ParseAcks(word string) (Acks, error) {
	for a := AcksMajority; a < acksEnd; a++ {
		if word == acksNames[a] {
			return a, nil
		}
	}
	return AcksAsSet, Errorf(InvalidArgument, "invalid acks setting %s: expected majority or all", Quote(word))
}

// All says whether every owner must have applied a change, in a cluster with this setting.
func (a Acks) All(setting string) bool {
	return a == AcksAll || a == AcksAsSet && setting == acksNames[AcksAll]
}
