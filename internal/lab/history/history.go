package history

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"dmalloc/message"
)

// Space is the kind of object that a key names.
type Space uint8

const (
	Cells     Space = iota // a byte range of one allocation; the ID numbers the allocations of a run
	Registers              // the ID is the register's address
	Table                  // the allocation table; the ID numbers a group of overlapping allocations
)

// Key names an object whose history is checked separately.
type Key struct {
	Space Space
	ID    uint64
}

func (k Key) String() string {
	switch k.Space {
	case Cells:
		return fmt.Sprintf("cell %d", k.ID)
	case Registers:
		return fmt.Sprintf("register %d", k.ID)
	}
	return fmt.Sprintf("allocation table, part %d", k.ID)
}

// Action is what a call did. The actions from Save on occur only in histories for CheckObject (object.go), which also models
// expiry and snapshots. A lock is such an object: it is a cell that holds its token, or 0 while it is free.
type Action uint8

const (
	Read Action = iota
	Write
	Swap // compare and swap
	Add
	Malloc
	Free
	Peek  // a read of memory that the client has freed
	Sync  // the client's node flushed its absorbed writes, or released the lease
	Lease // the client's node was granted a lease
	Loss  // a node may have lost absorbed writes; added by Losses, not called by a client

	// Save takes snapshot number Op.Old, in which the object has the value Op.Got. With Op.Blind, that value was not read. With
	// Op.Unknown, the snapshot may hold anything.
	Save
	// Restore restores snapshot number Arg. At the same instant it takes an undo snapshot, which Old and Got describe
	// as for Save.
	Restore
	Discard // an operation, such as recover, that may lose acknowledged changes

	Update // a write that needs an existing value, and keeps its expiry
	Renew  // gives an existing value the expiry of the call
)

// Forever is the Return of a call that was never answered.
const Forever = math.MaxInt64

// Op is a call and the result that the heap reported. The first group of fields describes the call, and the group "The result"
// its reply. The two other groups matter only to CheckObject and under write-back, respectively.
type Op struct {
	Key    Key
	Client int // a write with an unknown outcome gets its own number (HISTORY2)
	Do     Action
	Addr   message.Addr // the cell, the freed block, or the result of a malloc
	Size   uint64       // bytes in the cell or allocation
	Arg    uint64       // what is written, swapped in or added; for a Restore, the snapshot that is restored
	Old    uint64       // what a swap expects; for a Save or a Restore, the snapshot that is taken
	Call   int64        // stamps of the recorder, in nanoseconds
	Return int64        // Forever if it is unknown
	Mapped bool         // the cell is in shared memory

	Via string // how the call was made; shown in its line if not empty

	// The next fields are for CheckObject, which checks objects that can expire, be saved in a snapshot, and be restored.

	// Expires has the earliest and latest stamp at which the written value expires; zero for never. An Add sets the expiry only in
	// an empty cell.
	Expires  [2]int64
	Blind    bool // the reply does not say what the cell held
	Optional bool // the call either took effect before Return, or never does
	Reissues bool // for a Restore: the cluster chooses the value unless it is 0 in both states, as for the token of a lock
	// A client that has sent a lock request several times may be refused, while an earlier attempt is still in the network and
	// may yet win the lock. That is recorded as two calls with Raced set: the refusal, and an Optional call that can take effect
	// only after it. The checker pairs them by their equal Call stamps.
	Raced  bool
	Before int64 // if not 0, the call can take effect only before the Restore whose Call stamp this is

	// The result.
	Unknown bool         // it may have taken effect, or may do so later
	Code    message.Code // Done, or a refusal that is itself an answer, such as already_free
	Got     uint64       // the value found; 0 if nothing was ever written
	Swapped bool
	Tag     message.Tag // the tag of a register's value; zero if the reply had none
	Torn    string      // describes the bytes found, if no client can have written them
	Split   bool        // torn at a page boundary, with one value in each page
	Tail    uint64      // if Split, the value in the second page

	// Write-back.
	Back     bool           // write-back is enabled, and the call was made through Holder
	Holder   message.NodeID // the node whose leases the call may have used, or that suffered the Loss
	Absorbed bool           // a write that was acknowledged from the holder's cache
	Sure     bool           // a Loss that certainly happened: what was not flushed by then never will be
}

// Changes reports whether the call is a client's change of one object. Restore and Discard act on the whole heap, and do not count.
func (o Op) Changes() bool {
	switch o.Do {
	case Write, Swap, Add, Malloc, Free, Update, Renew:
		return true
	}
	return false
}

// mayStoreArg reports whether the call stored Arg, or may have: it is a write, or a swap that is not known to have failed.
func (o Op) mayStoreArg() bool {
	return o.Do == Write || (o.Do == Swap && (o.Swapped || o.Unknown))
}

// failedSwap reports whether the call is a swap that certainly changed nothing.
func (o Op) failedSwap() bool { return o.Do == Swap && !o.Unknown && !o.Swapped }

// forgetResult turns the call into one that was never answered.
func (o *Op) forgetResult() {
	o.Unknown = true
	o.Return = Forever
	o.Got = 0
	o.Swapped = false
	o.Torn = ""
	o.Absorbed = false
}

// group names the unit of availability that the call needs: a company, the registers, shared memory or the allocator.
func (o Op) group() string {
	if o.Key.Space == Registers {
		return groupRegisters
	}
	if o.Mapped {
		return groupMapped
	}
	if c, ok := o.Addr.Company(); ok && o.Do != Malloc { // a malloc may use any company
		return "company " + c.String()
	}
	return groupMalloc
}

const (
	groupRegisters = "registers"
	groupMapped    = "shared memory"
	groupMalloc    = "malloc"
)

// String formats the call and its result. object.go formats the actions that only CheckObject knows.
func (o Op) String() string {
	var b strings.Builder
	switch o.Do {
	case Read:
		fmt.Fprintf(&b, "read %s", o.Key)
	case Peek:
		fmt.Fprintf(&b, "read %s after free", o.Addr)
	case Write:
		fmt.Fprintf(&b, "write %s %s", o.Key, FormatValue(o.Arg))
		if o.Absorbed {
			fmt.Fprintf(&b, " (cached by node %s)", o.Holder)
		}
	case Swap:
		fmt.Fprintf(&b, "swap %s %s for %s", o.Key, FormatValue(o.Old), FormatValue(o.Arg))
	case Add:
		fmt.Fprintf(&b, "add %s %d", o.Key, o.Arg)
	case Malloc:
		fmt.Fprintf(&b, "malloc %d", o.Size)
	case Free:
		fmt.Fprintf(&b, "free %s (%d bytes)", o.Addr, o.Size)
	case Sync:
		fmt.Fprintf(&b, "node %s writes back %s", o.Holder, o.Key)
	case Lease:
		fmt.Fprintf(&b, "node %s acquires a lease on %s", o.Holder, o.Key)
	case Loss:
		return fmt.Sprintf("node %s may lose its cached writes to %s", o.Holder, o.Key)
	}
	return b.String() + " -> " + o.outcome()
}

func (o Op) outcome() string {
	switch {
	case o.Unknown:
		return "unknown"
	case o.Code != message.Done:
		return o.Code.String()
	case o.Torn != "":
		return o.Torn
	}
	switch o.Do {
	case Read, Peek:
		return FormatValue(o.Got)
	case Add:
		return "previous value " + FormatValue(o.Got)
	case Swap:
		if !o.Swapped {
			return "not swapped, found " + FormatValue(o.Got)
		}
		return "swapped"
	case Malloc:
		return o.Addr.String()
	}
	return "ok"
}

// Line is String with the client and the times.
func (o Op) Line() string {
	line := fmt.Sprintf("client %-3d %s to %s  %s", o.Client, seconds(o.Call), seconds(o.Return), o)
	if o.Via != "" {
		line += " (via " + o.Via + ")"
	}
	return line
}

func seconds(stamp int64) string {
	if stamp == Forever {
		return "never"
	}
	return fmt.Sprintf("%.6f", time.Duration(stamp).Seconds())
}

// A written value has the client's number plus 1 in its high bits, then the number of the write, and then the spare bits.
const (
	valueSpare  = 8  // the number of low bits that a written value leaves clear for additions
	clientShift = 40 // the position of the client's number
)

// MakeValue returns the value for a client's numbered write (HISTORY4).
func MakeValue(client int, number uint32) uint64 {
	return uint64(client+1)<<clientShift | uint64(number)<<valueSpare
}

// FormatValue formats a value: c3.17 is write 17 of client 3. Small values, such as counters, are shown as numbers.
func FormatValue(v uint64) string {
	if v>>clientShift == 0 {
		return fmt.Sprint(v)
	}

	client := (v >> clientShift) - 1
	s := fmt.Sprintf("c%d.%d", client, uint32(v>>valueSpare))
	if sum := v & (1<<valueSpare - 1); sum > 0 {
		s += fmt.Sprintf("+%d", sum)
	}
	return s
}

// Join formats a list for a report.
func Join[T any](all []T, separator string, format func(T) string) string {
	words := make([]string, len(all))
	for i, x := range all {
		words[i] = format(x)
	}
	return strings.Join(words, separator)
}

// FormatCounts formats counts by name, such as "1 kill, 2 pause".
func FormatCounts(counts map[string]int) string {
	var words []string
	for name, n := range counts {
		words = append(words, fmt.Sprintf("%d %s", n, name))
	}
	slices.Sort(words)
	return strings.Join(words, ", ")
}
