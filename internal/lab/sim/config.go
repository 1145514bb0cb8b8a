package sim

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// Config selects a history. Equal configs produce identical histories, down to the last message.
type Config struct {
	Seed uint64
	// Salt varies the random choices within the seed's scenario. Shrink needs it, because omitting anything shifts all later choices.
	Salt uint64

	// For Clients and Ops, zero means that the seed chooses.
	Clients int
	Ops     int // per client

	Without Faults // fault classes that are off regardless of the seed
	Tell    bool   // keep the story (event log) even if the history passes; it costs time but does not change the history

	planted bug    // a deliberate mistake that a test switches on
	with    Faults // fault classes that are on regardless of the seed, to expose a planted bug
}

func (c Config) String() string {
	s := fmt.Sprintf("seed %d", c.Seed)
	if c.Salt != 0 {
		s += fmt.Sprintf(", salt %d", c.Salt)
	}
	if c.Clients != 0 {
		s += fmt.Sprintf(", %d clients", c.Clients)
	}
	if c.Ops != 0 {
		s += fmt.Sprintf(", %d operations each", c.Ops)
	}
	if c.Without != 0 {
		s += ", without " + c.Without.String()
	}
	return s
}

// Faults is a set of fault classes and workloads. Each seed enables a different set (swarm testing), so that every class gets
// histories in which the others do not mask it.
type Faults uint32

const (
	Loss      Faults = 1 << iota // messages are lost
	Twice                        // messages are duplicated
	Tail                         // some messages are delayed for a long time
	Crash                        // a node crashes and restarts from its disk
	Power                        // all nodes crash at once
	Pause                        // a node freezes and later resumes
	Cut                          // a node's owners are partitioned from other nodes, but clients still reach them
	Disk                         // a node loses its disk and returns as a new incarnation
	Elections                    // leaders change spontaneously
	Deposed                      // a deposed leader's proposals still reach the log
	Proposals                    // proposals are lost or duplicated
	Lag                          // an owner applies entries much later than the others
	Snapshots                    // owners take Raft snapshots and compact the log
	Members                      // the registers' membership changes
	Death                        // clients crash during operations
	Impatient                    // clients use short timeouts
	Near                         // clients read from followers too
	SlowSync                     // register replicas sync slowly
	Join                         // nodes join
	Leave                        // nodes are removed
	Replace                      // nodes that stay dead are replaced
	Leases                       // nodes take leases, and clients send requests through them
	Back                         // exclusive leases may use write-back caching
	Drift                        // clocks drift by up to 1%
	Wide                         // clients often allocate across companies, free soon, and read each other's allocations
	Snaps                        // a client takes snapshots of the heap
	Bank                         // clients transfer money between accounts in all companies
	Edits                        // clients edit documents
	Documents                    // devices that are often offline edit a shared document

	faultsEnd
)

const allFaults = faultsEnd - 1

// faultNames has the name of each class, in the order of the constants.
var faultNames = []string{"loss", "twice", "tail", "crash", "power", "pause", "cut", "disk", "elections", "deposed", "proposals", "lag",
	"snapshots", "members", "death", "impatient", "near", "slow-sync",
	"join", "leave", "replace", "leases", "write-back", "drift", "wide", "snap", "bank", "edits", "documents"}

func (f Faults) String() string {
	if f == 0 {
		return "no faults"
	}
	var words []string
	for i, name := range faultNames {
		if f&(1<<i) != 0 {
			words = append(words, name)
		}
	}
	return strings.Join(words, " ")
}

// ParseFaults parses class names separated by spaces or commas. It accepts the output of String.
func ParseFaults(s string) (Faults, error) {
	var f Faults
	if s == Faults(0).String() {
		return 0, nil
	}
	for _, word := range strings.FieldsFunc(s, func(r rune) bool { return r == ' ' || r == ',' }) {
		i := slices.Index(faultNames, word)
		if i < 0 {
			return 0, message.Errorf(message.InvalidArgument, "unknown fault class %s; choose from %s",
				message.Quote(word), strings.Join(faultNames, ", "))
		}
		f |= 1 << i
	}
	return f, nil
}

// Result is the outcome of one history.
type Result struct {
	Config     Config
	Operations int    // started by clients
	Unknown    int    // operations that ended without a reply
	Events     int    // simulation events executed
	Hash       uint64 // of the trace; equal configs have equal hashes
	Deeds      Stats  // how often each notable event occurred
	Check      string // the violated invariant, "SIM1" to "SIM20", or "" if the history passes
	Err        *message.Error
	Story      []string // the event log, if the history failed or Config.Tell is set; for a failure, only the relevant lines
}

// Failed reports whether an invariant was violated.
func (r Result) Failed() bool { return r.Err != nil }

func (r Result) String() string {
	if !r.Failed() {
		return fmt.Sprintf("%s: %d operations, %d with unknown outcome, %d events, trace %016x",
			r.Config, r.Operations, r.Unknown, r.Events, r.Hash)
	}
	return fmt.Sprintf("%s: %s\n%s", r.Config, r.Err.Text, strings.Join(r.Story, "\n"))
}
