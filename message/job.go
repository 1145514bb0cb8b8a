package message

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

const (
	MaxJobAddresses = 1024      // input addresses of one job
	MaxJobLost      = 3         // nodes that may fail while running one job; the job itself may be crashing them
	MaxJobModule    = 16 << 20  // bytes of a module
	MaxJobName      = 64        // bytes of a module's name
	MaxJobResult    = 512 << 10 // bytes of a job's result
	MaxJobArgs      = 64 << 10  // bytes of its arguments
)

// JobRequest asks the cluster to run a job on a node that stores its input.
type JobRequest struct {
	Job       string          `json:"job"` // a built-in, or the name of a module
	Addresses []JobAddress    `json:"addresses"`
	Args      json.RawMessage `json:"args,omitempty"` // any JSON; the job interprets it

	// References has the names that the addresses were resolved from. They keep the job from reaching another allocation that
	// has reused an address. RunJob sets it.
	References []Reference `json:"references,omitempty"`
}

// JobResult is the output of a job, with its cost.
type JobResult struct {
	Job         string          `json:"job"`
	Node        NodeID          `json:"node"`         // where it ran
	Result      json.RawMessage `json:"result"`       // any JSON
	LocalBytes  uint64          `json:"local_bytes"`  // bytes read from its own node
	RemoteBytes uint64          `json:"remote_bytes"` // bytes read from other nodes
	Holds       map[NodeID]int  `json:"holds"`        // how many of the addresses each node stores
	Millis      float64         `json:"job_ms"`       // running time
}

// JobAddress is a register number or a heap address. In text and JSON, a plain number is a heap address if it is within the
// heap's address range, and a register otherwise. The forms "reg:N" and "heap:A" are explicit. JSON has a string for a number
// from 2^53 on.
type JobAddress struct {
	Heap   bool
	Number uint64
}

// ParseJobAddress parses forms such as 1, 0x500000001000, reg:1 and heap:0x500000001000.
func ParseJobAddress(s string) (JobAddress, error) {
	word, rest, explicit := strings.Cut(s, ":")
	if !explicit {
		rest = s
	} else if word != "reg" && word != "heap" {
		return JobAddress{}, Errorf(InvalidArgument, "invalid job address %s: expected a number, reg:N or heap:ADDRESS", Quote(s))
	}

	a, err := ParseAddr(rest)
	if err != nil {
		return JobAddress{}, err
	}

	_, inHeap := a.Company() // an address is in the heap if some company's window contains it
	if explicit {
		if word == "heap" && !inHeap {
			return JobAddress{}, Errorf(InvalidArgument, "address %s is outside the heap, which starts at %s", Quote(s), Addr(HeapBase))
		}
		inHeap = word == "heap"
	}
	return JobAddress{Heap: inHeap, Number: uint64(a)}, nil
}

// String returns the shortest form that ParseJobAddress parses back to a.
func (a JobAddress) String() string {
	_, inHeap := Addr(a.Number).Company()
	switch {
	case a.Heap:
		return Addr(a.Number).String()
	case inHeap: // a register whose plain number would be taken for a heap address
		return fmt.Sprintf("reg:%d", a.Number)
	}
	return strconv.FormatUint(a.Number, 10)
}

// Register returns the register that a names. It is meaningful only if Heap is false.
func (a JobAddress) Register() RegisterID { return RegisterID{Address: a.Number} }

// MarshalJSON encodes a register as a number if that is unambiguous and exact as a float64, and anything else as a string.
func (a JobAddress) MarshalJSON() ([]byte, error) {
	s := a.String()
	exact := a.Number < 1<<53
	if !a.Heap && exact && !strings.Contains(s, ":") { // String adds "reg:" only if the number is ambiguous
		return []byte(s), nil
	}
	return json.Marshal(a.String())
}

// UnmarshalJSON accepts a number or a string.
func (a *JobAddress) UnmarshalJSON(b []byte) (err error) {
	s := string(bytes.TrimSpace(b))
	if strings.HasPrefix(s, `"`) {
		if err := json.Unmarshal(b, &s); err != nil {
			return err
		}
	}
	*a, err = ParseJobAddress(s)
	return err
}

// CheckJobName returns an error if name is not a valid name for a job module.
func CheckJobName(name string) error {
	ok := name != "" && len(name) <= MaxJobName
	for i := 0; ok && i < len(name); i++ {
		c := name[i]
		punctuation := c == '-' || c == '_' || c == '.'
		ok = isLetter(c) || isDigit(c) || (i > 0 && punctuation)
	}
	if !ok {
		return Errorf(InvalidArgument, "invalid job name %s: use up to %d letters, digits, -, _ and ., starting with a letter or digit", Quote(name), MaxJobName)
	}
	return nil
}

// The Value of an error reply to JOB or JOBRUN. If it is 0, the job may have had effects.
const (
	JobNotStarted = 1 // the job did not start
	JobAbandoned  = 2 // the node is stopping or has stalled, and the job has written nothing, so another node can run it
)
