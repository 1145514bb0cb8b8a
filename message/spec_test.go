package message

import (
	"math"
	"testing"
)

// problem returns what is missing from a row or contradicts the rest of it, or "" if the row is complete.
func (s *Spec) problem() string {
	switch {
	case !s.decided:
		return "no row in specs; add one with logged, unlogged or reply"
	case s.Name == "":
		return "no name"
	case s.Target < ToCompany || s.Target > NotARequest:
		return "no target"
	case s.From < FromAnyone || s.From > FromNobody:
		return "no senders"
	case (s.From == FromNobody) != (s.Target == ToOwnLog || s.Target == NotARequest):
		return "FromNobody belongs with ToOwnLog and NotARequest, and only with them"
	case s.Access < ReadOnly || s.Access > Admin:
		return "no role"
	case s.From != FromAnyone && s.Access != Admin:
		return "clients may not send it, so its role must be Admin"
	case s.Logged && s.Access == ReadOnly:
		return "logged, but open to the role read-only"
	case !s.Logged && (s.Target == ToDirectory || s.Target == ToOwnLog):
		return "its target is a log, but it is not logged"
	case !s.Logged:
		return ""
	case s.Target != ToCompany && s.Target != ToDirectory && s.Target != ToOwnLog:
		return "logged, but its target has no log"
	case s.LogText == "":
		return "logged, but no log text"
	case s.Format < OldestFormat:
		return "logged, but no format"
	case (s.Format > OldestFormat) != (s.Lacks != ""):
		return "a format above the oldest needs a text that says what older formats lack, and no other does"
	case (s.Receipt || s.InDoubt) && s.Target != ToCompany:
		return "only requests to a company have receipts or are kept in doubt"
	case s.Receipt && s.From != FromAnyone:
		return "a receipt is for a client, but clients may not send it"
	}
	return ""
}

func TestEveryOperationHasASpec(t *testing.T) {
	named := map[string]Op{}
	for op := NONE; op.Valid(); op++ {
		s := op.Spec()
		if problem := s.problem(); problem != "" {
			t.Errorf("operation %d %s: %s", op, s.Name, problem)
		} else if other, taken := named[s.Name]; taken {
			t.Errorf("operations %d and %d are both named %s", other, op, s.Name)
		}
		named[s.Name] = op
	}
	for n := int(opEnd); n <= math.MaxUint8; n++ {
		if s := Op(n).Spec(); *s != (Spec{}) {
			t.Errorf("%s is not valid, but has the row %+v", Op(n), *s)
		}
	}
}

// The released operations that any format accepts are fixed. One that is added later must name the format that introduced
// it, or a cluster could log it while an owner still runs a program that cannot apply it.
func TestNewLoggedOperationsNameTheirFormat(t *testing.T) {
	for op := UPGRADE + 1; op.Valid(); op++ {
		switch op {
		case KEEP, FORGET, RESTORE, SCHEDULE, MASTER, TABLEADD, TABLEDROP: // checkedOnApply
		case REGKEY: // refused unless the cluster was created with signed registers
		default:
			if s := op.Spec(); s.Logged && s.Format <= OldestFormat {
				t.Errorf("%s may be logged in every format; use since in its row", op)
			}
		}
	}
}

func TestIncompleteSpecsAreFound(t *testing.T) {
	for why, s := range map[string]Spec{
		"missing":               {},
		"a literal":             {Name: "X", Target: ToNode, From: FromAnyone},
		"no name":               reply(""),
		"no target":             unlogged("X", 0, FromAnyone, Admin, sendOnce, allowLate),
		"no role":               unlogged("X", ToNode, FromAnyone, 0, sendOnce, allowLate),
		"a node's for a role":   unlogged("X", ToNode, FromNodes, ReadWrite, sendOnce, allowLate),
		"a reader's change":     logged("X", ToCompany, FromAnyone, ReadOnly, "x", noReceipt, noDoubt, anyFormat),
		"no senders":            unlogged("X", ToNode, 0, Admin, sendOnce, allowLate),
		"a request from nobody": unlogged("X", ToNode, FromNobody, Admin, sendOnce, allowLate),
		"unlogged for a log":    unlogged("X", ToDirectory, FromAnyone, Admin, sendOnce, allowLate),
		"logged without a log":  logged("X", ToNode, FromAnyone, Admin, "x", noReceipt, noDoubt, anyFormat),
		"no log text":           logged("X", ToCompany, FromAnyone, Admin, "", noReceipt, noDoubt, anyFormat),
		"no format":             logged("X", ToCompany, FromAnyone, Admin, "x", noReceipt, noDoubt, formatRule{}),
		"no refusal":            logged("X", ToCompany, FromAnyone, Admin, "x", noReceipt, noDoubt, since(6, "")),
		"a directory's receipt": logged("X", ToDirectory, FromAnyone, Admin, "x", withReceipt, noDoubt, anyFormat),
		"a node's receipt":      logged("X", ToCompany, FromNodes, Admin, "x", withReceipt, noDoubt, anyFormat),
	} {
		if s.problem() == "" {
			t.Errorf("%s: the row is accepted", why)
		}
	}
}
