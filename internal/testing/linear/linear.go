package linear

import (
	"fmt"
	"math"
	"time"

	"github.com/anishathalye/porcupine"
)

// Never is the Return of a write whose outcome is unknown.
const Never = math.MaxInt64

// Op is one read or write of a register. A read that failed shows nothing, and is not part of a history.
type Op struct {
	Register     int
	Write        bool
	Value        string // written or read; empty if a read found the register unwritten
	Call, Return int64
}

// version identifies a write, and the reads that returned its value.
type version struct {
	register int
	value    string
}

func (o Op) version() version { return version{o.Register, o.Value} }

// Check returns an error unless the history is linearizable. No two writes of a register may have the same value.
func Check(history []Op) error {
	written := map[version]bool{}
	for _, o := range history {
		if !o.Write {
			continue
		}
		if o.Value == "" || written[o.version()] {
			return fmt.Errorf("cannot check the history: a write of %q to register %d is ambiguous; give each write its own non-empty value", o.Value, o.Register)
		}
		written[o.version()] = true
	}
	const limit = time.Minute
	switch porcupine.CheckOperationsTimeout(registers(), operations(resolve(history)), limit) {
	case porcupine.Illegal:
		return fmt.Errorf("the history of %d operations is not linearizable", len(history))
	case porcupine.Unknown:
		return fmt.Errorf("the history of %d operations could not be checked within %v; use fewer clients", len(history), limit)
	}
	return nil
}

// resolve returns a history without unknown outcomes that is linearizable if and only if the given one is.
//
// An unknown write that no read returned is removed: in a valid order no read directly follows it, so the order stays
// valid without it, and any order stays valid with the write appended. One that a read returned must precede that read
// in every valid order, so it has taken effect by the time the first such read returns.
func resolve(history []Op) []Op {
	firstRead := map[version]int64{}
	for _, o := range history {
		if at, ok := firstRead[o.version()]; !o.Write && (!ok || o.Return < at) {
			firstRead[o.version()] = o.Return
		}
	}
	var resolved []Op
	for _, o := range history {
		if o.Return == Never {
			at, read := firstRead[o.version()]
			if !read {
				continue
			}
			// A read that returned before the write was called remains a violation.
			o.Return = max(at, o.Call)
		}
		resolved = append(resolved, o)
	}
	return resolved
}

func operations(history []Op) []porcupine.Operation {
	all := make([]porcupine.Operation, len(history))
	for i, o := range history {
		all[i] = porcupine.Operation{Input: o, Call: o.Call, Return: o.Return}
	}
	return all
}

// registers is the sequential specification: a read returns the value of the latest write to the same register.
func registers() porcupine.Model {
	return porcupine.Model{
		Partition: func(history []porcupine.Operation) (parts [][]porcupine.Operation) {
			byRegister := map[int][]porcupine.Operation{}
			for _, o := range history {
				r := o.Input.(Op).Register
				byRegister[r] = append(byRegister[r], o)
			}
			for _, part := range byRegister {
				parts = append(parts, part)
			}
			return parts
		},
		Init: func() any { return "" },
		Step: func(state, input, _ any) (bool, any) {
			o := input.(Op)
			return o.Write || o.Value == state, o.Value
		},
	}
}
