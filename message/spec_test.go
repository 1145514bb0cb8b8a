package message

import (
	"math"
	"slices"
	"testing"
)

// problem returns what is missing from a row or contradicts the rest of it, or "" if the row is complete.
func (s *Spec) problem() string {
	switch {
	case !s.initialized:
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
	case s.Format < PreviousFormat:
		return "logged, but no format"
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

// The previous release cannot apply an operation that was added later. Such an operation must therefore name the latest format, or a
// cluster could log it during a rolling upgrade.
func TestNewLoggedOperationsNameTheirFormat(t *testing.T) {
	released := []Op{
		MALLOC, FREE, WRITE, CAS, ADD, RESERVE, COMMIT, CONFIRM, ABORT, OUTCOME, DROP, FINISH, NAME, TABLEADD, TABLEDROP,
		LEASE, RELEASE, EXPIRE, RUN, CLAIM, SETTLE, KEEP, FORGET, RESTORE, SCHEDULE, REGKEY, REGCHANGE, REGDONE, JOBADD,
		JOBDROP, TERM, MASTER, RECOVER, UPGRADE, ADMIT, RETIRE, DISMISS, GONE, BOOT, MOVE, REPLACE, FOUND, CAPACITY,
		CHANGE, PREPARE, COMMITPREPARED, PAGEOUT, MAP, SNAP, BATCH, TAG, REAP, TABLEMOVE, RECORD,
		REGRECOVER, RESOURCES, WIDEN, COMPACT, NEEDS, REPLICAS, REGLAYOUT, REGUSE,
	}
	for op := NONE; op.Valid(); op++ {
		s := op.Spec()
		isReleased := slices.Contains(released, op)
		switch {
		case isReleased && (!s.Logged || s.Format != anyFormat):
			t.Errorf("%s was released as a logged operation; restore its row", op)
		case !isReleased && s.Logged && s.Format != LatestFormat:
			t.Errorf("%s is new, but its row names format %d, want %d", op, s.Format, LatestFormat)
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
		"no format":             logged("X", ToCompany, FromAnyone, Admin, "x", noReceipt, noDoubt, 0),
		"a directory's receipt": logged("X", ToDirectory, FromAnyone, Admin, "x", withReceipt, noDoubt, anyFormat),
		"a node's receipt":      logged("X", ToCompany, FromNodes, Admin, "x", withReceipt, noDoubt, anyFormat),
	} {
		if s.problem() == "" {
			t.Errorf("%s: the row is accepted", why)
		}
	}
}
