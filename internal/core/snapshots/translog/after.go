package translog

import (
	"strings"

	"dmalloc/message"
)

// After is the first leaf of a new generation, and names the last tree of the previous one. It links the generations, so that a
// witness can see what a restore or a recovery has dropped.
type After struct {
	Origin Origin     // the new generation
	Before Checkpoint // the last one of the previous generation
}

const afterTitle = "dmalloc generation 1"

// AppendText appends the leaf's text: a title, the new origin, and the last checkpoint of the previous generation.
func (a *After) AppendText(b []byte) []byte {
	return append(b, afterTitle+"\n"+a.Origin.String()+"\n"+a.Before.Text()...)
}

// ParseAfter reads what AppendText writes.
func ParseAfter(text []byte) (*After, error) {
	lines := strings.SplitN(string(text), "\n", 3)
	if len(lines) != 3 || lines[0] != afterTitle {
		return nil, corrupt("invalid generation record %s", message.Quote(string(text)))
	}

	a := new(After)
	var err error
	if a.Origin, err = ParseOrigin(lines[1]); err != nil {
		return nil, err
	}
	if a.Before, err = ParseCheckpoint(lines[2]); err != nil {
		return nil, err
	}

	previous, next := a.Before.Origin, a.Origin
	sameCompany := previous.Cluster == next.Cluster && previous.Company == next.Company
	if !sameCompany || previous.Generation >= next.Generation {
		return nil, corrupt("history %s cannot follow %s", next, previous)
	}
	return a, nil
}
