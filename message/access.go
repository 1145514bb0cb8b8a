package message

import (
	"encoding/json"
	"fmt"
	"slices"
)

// Access is the role of a token or a client certificate. Each role includes those before it. The zero value is invalid.
type Access uint8

const (
	ReadOnly  Access = iota + 1 // read data, status and metrics
	ReadWrite                   // also change data
	Admin                       // also change the cluster, take and restore snapshots, and read the nodes' logs
)

var accessNames = [...]string{ReadOnly: "read-only", ReadWrite: "read-write", Admin: "admin"}

func (a Access) String() string {
	if a < ReadOnly || a > Admin {
		return fmt.Sprintf("role_%d", uint8(a))
	}
	return accessNames[a]
}

// ParseAccess parses the name of a role.
func ParseAccess(name string) (Access, error) {
	if i := slices.Index(accessNames[:], name); i > 0 { // element 0 is the empty name of the invalid zero value
		return Access(i), nil
	}
	return 0, Errorf(InvalidArgument, "invalid role %s: expected read-only, read-write or admin", Quote(name))
}

// Permit returns nil if the role a includes need, and otherwise an error with the code Forbidden. credential is "token" or
// "certificate", and action names the request.
func (a Access) Permit(need Access, credential, action string) error {
	if a >= need {
		return nil
	}
	return Errorf(Forbidden,
		"this %s has the role %s, but %s requires %s; nothing was changed; ask an administrator for a %[1]s with the role %[4]s",
		credential, a, action, need)
}

// Needs returns the role that a client needs to send m. That is the role in the operation's Spec, unless the message's content
// makes it one of the exceptions below.
//
// Some reads send logged operations or REGPUT. The result is ReadOnly for those, but a node must restrict them further: it
// confines a read-only client to that client's own transactions, and writes back only register values that a replica holds.
func (m *Message) Needs() Access {
	need := specs[m.Op].Access
	// In MAPD, SPARSE, PAGER, MAP, NAME, REGKEY and REGLIARS, Value selects a step, and the steps need different roles.
	switch m.Op {
	// A transaction without changes only takes locks. A reader sends one if the data keeps changing while it reads. Asking for a
	// receipt needs the usual role.
	case CHANGE, PREPARE:
		items, err := ParseItems(m.Data)
		if err == nil && m.Flags&Receipt == 0 && !slices.ContainsFunc(items, func(x Item) bool { return x.Changes() }) {
			return ReadOnly
		}
	// With these, a reader releases those locks. If they have an Address, they concern an allocation instead.
	case COMMITPREPARED, ABORT, OUTCOME, FINISH:
		if m.Address == 0 && m.Flags&Receipt == 0 {
			return ReadOnly
		}
	case REGPUT: // the write-back phase of a register read
		return ReadOnly
	case REGGET, REGLIST:
		if m.RegisterPause() != 0 { // a step of a restore
			return Admin
		}
	case MONKEY:
		request := new(MonkeyRequest)
		err := json.Unmarshal(m.Data, request)
		if err == nil && request.Do == "" { // only a query of its status
			return ReadOnly
		}
	case MAPD:
		if m.Value != 0 { // MapdStart, which starts the daemon
			return ReadWrite
		}
	case SPARSE:
		if m.Value >= SparseWrite {
			return ReadWrite
		}
	case PAGER:
		if m.Value >= PagerWrite { // a write, or a step of the pager's own program
			return ReadWrite
		}
	case MAP:
		if m.Value >= MapJoin { // the steps of nodes
			return Admin
		}
	case NAME:
		if m.Value > NameRemove { // the steps of leaders
			return Admin
		}
	case REGKEY:
		if m.Value != KeyRegister && m.Value != KeyUnregister { // banning a writer, or lifting the ban
			return Admin
		}
	case REGLIARS:
		if m.Value != LiarsList && m.Value != LiarsAccuse { // anyone may accuse, because a node verifies the evidence
			return Admin
		}
	case TABLEADD: // the role depends on the pager, if the table is a namespace
		table := new(Table)
		if err := json.Unmarshal(m.Data, table); err == nil {
			return table.Pager.Needs()
		}
	}

	if need == 0 { // an unknown operation
		return Admin
	}
	return need
}

// Needs returns the role that may create a namespace with the pager, or a table if p is nil. The "remote" pager makes nodes
// call another cluster with their own credentials.
func (p *Pager) Needs() Access {
	if p != nil && p.Kind == "remote" {
		return Admin
	}
	return ReadWrite
}
