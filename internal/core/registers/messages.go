package registers

import (
	"fmt"

	"dmalloc/message"
)

// Kind is the type of a request.
type Kind uint8

const (
	GetTag Kind = iota + 1 // read the tag: the first round of a write
	Get                    // read the tag and value: the first round of a read
	Put                    // store a value under a tag: the second round of both
)

func (k Kind) String() string {
	switch k {
	case GetTag:
		return "GET TAG"
	case Get:
		return "GET"
	case Put:
		return "PUT"
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// OpID identifies one phase of one operation of one client. A reply counts only in the phase that it names, because counting a
// late reply from an earlier phase would break atomicity (REGISTER5).
type OpID struct {
	Client message.ClientID
	Seq    uint64
	Phase  uint64
}

func (id OpID) String() string { return fmt.Sprintf("%x/%d.%d", id.Client[:4], id.Seq, id.Phase) }

// Request is a message that the driver must send to a replica.
type Request struct {
	Kind         Kind
	To           message.Member
	Register     message.RegisterID
	Epoch        uint64 // of the configuration that selected To
	ID           OpID
	Tag          message.Tag // Put only
	Value        []byte      // Put only; neither this package nor the recipient may modify it
	MaxValueSize uint64      // Get only: a larger value is omitted from the reply
}

func (q Request) String() string {
	s := fmt.Sprintf("%s of %s to %s in epoch %d", q.Kind, q.Register, q.To, q.Epoch)
	if q.Kind == Put {
		s += " under " + q.Tag.String()
	}
	return s
}

// Reply is a replica's response to a Request.
type Reply struct {
	From     message.Member
	ID       OpID
	Epoch    uint64 // the epoch that the replica serves
	Register message.RegisterID
	Tag      message.Tag
	Floor    uint64             // the timestamp of the last restore that the replica knows of, or 0 (REGISTER8)
	Size     uint64             // of the value
	Value    []byte             // retained and returned by an Operation, so it must not be modified
	HasValue bool               // Value is set, rather than omitted because of its size
	Rejected bool               // the replica serves another epoch, or the request was for another member
	Config   *message.Registers // in a rejection, the replica's configuration if it is newer
}

func (r Reply) String() string {
	if r.Rejected {
		return fmt.Sprintf("%s rejects the request: it is in epoch %d", r.From, r.Epoch)
	}
	return fmt.Sprintf("%s replies %s in epoch %d", r.From, r.Tag, r.Epoch)
}
