package message

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
)

// NameCheck is a condition on a request: the allocation at Address must still be the one that the client means. That is the one
// with the name and tag that a lookup found there or, if Name is empty, the one with the serial of a [Handle]. The company checks
// it in the same step as it serves the request. Section 23 has the rules.
type NameCheck struct {
	Name    string `json:"name"`
	Address Addr   `json:"address"`
	Tag     uint64 `json:"tag"`
	Serial  uint64 `json:"serial,omitempty"`
	// Seen is the company's log index at the time of the lookup. Freeing an allocation ends every lease on its pages. A lease that
	// was granted by Seen and is still valid therefore proves that the allocation has not been freed.
	Seen uint64 `json:"seen"`
}

// Checkable reports whether a company can check c. It cannot check a name that was looked up in a snapshot.
func (c NameCheck) Checkable() bool { return c.Tag != 0 || c.Serial != 0 }

// Reference is the range of addresses that a name or a handle stands for, and how to check that it still does.
type Reference struct {
	NameCheck
	Size uint64 `json:"size"`
	Txn  Txn    `json:"txn,omitzero"` // identifies an allocation that spans companies
}

// MaxNameChecks is the most checks that one message can have. Each item of a transaction may use another name.
const MaxNameChecks = MaxPartItems

// NameCheckSize is an upper bound on the encoded size of a NameCheck.
const NameCheckSize = 3*binary.MaxVarintLen64 + 1 + MaxNameLen

// minNameCheckSize is the encoded size of a NameCheck with one-byte numbers and no name.
const minNameCheckSize = 4

// LookedUp returns the log index of the earliest lookup that the name checks of m rely on. Without checks, it returns the largest
// index.
func (m *Message) LookedUp() uint64 {
	index := uint64(math.MaxUint64)
	for _, check := range m.NameChecks {
		index = min(index, check.Seen)
	}
	return index
}

// ChecksSerial reports whether m has a check of a serial, which requires SerialsFormat.
func (m *Message) ChecksSerial() bool {
	return slices.ContainsFunc(m.NameChecks, func(c NameCheck) bool { return c.Serial != 0 })
}

// nameChecksInRange reports whether Decode accepts the checks.
func nameChecksInRange(checks []NameCheck) bool {
	for _, check := range checks {
		ofName := check.Name != "" && len(check.Name) <= MaxNameLen && check.Serial == 0
		ofSerial := check.Name == "" && check.Tag == 0 && check.Serial != 0
		if !ofName && !ofSerial {
			return false
		}
	}
	return len(checks) <= MaxNameChecks
}

func appendNameChecks(b []byte, checks []NameCheck) []byte {
	b = binary.AppendUvarint(b, uint64(len(checks)))
	for _, check := range checks {
		b = binary.AppendUvarint(b, uint64(check.Address))
		b = binary.AppendUvarint(b, cmp.Or(check.Tag, check.Serial))
		b = binary.AppendUvarint(b, check.Seen)
		b = binary.AppendUvarint(b, uint64(len(check.Name)))
		b = append(b, check.Name...)
	}
	return b
}

func (r *reader) nameChecks() []NameCheck {
	n := r.length(MaxNameChecks, "name checks")
	if n*minNameCheckSize > len(r.b) {
		r.fail("%d name checks cannot fit in the remaining %d bytes", n, len(r.b))
		return nil
	}

	checks := make([]NameCheck, n)
	for i := range checks {
		check := &checks[i]
		check.Address = Addr(r.uvarint())
		check.Tag = r.uvarint()
		check.Seen = r.uvarint()
		if len(r.b) > 0 && r.b[0] == 0 && check.Tag != 0 { // without a name, the number is a serial
			r.take(1)
			check.Serial, check.Tag = check.Tag, 0
			continue
		}
		check.Name = string(r.take(r.length(MaxNameLen, "name")))
	}
	return checks
}
