package node

import (
	"math"
	"net"
	"testing"

	"dmalloc/internal/server/observe/stats"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Routing by Spec cannot serve an operation that targets a node, and nothing may serve what is not a request.
func TestEveryOperationIsServed(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	n := &Node{cfg: Config{Dir: t.TempDir(), Listener: l}, identity: new(identity), stats: stats.New()}
	if err := n.openServices(); err != nil {
		t.Fatal(err)
	}
	defer n.services.Close()
	n.open.Store(true)
	for i := range math.MaxUint8 + 1 {
		op := message.Op(i)
		switch op.Spec().Target {
		case message.ToCompany, message.ToDirectory, message.ToLauncher:
		case message.ToNode:
			if n.services.Handler(op) == nil {
				t.Errorf("%s targets a node, but no service has a handler for it", op)
			}
		default:
			for _, from := range []transport.Role{transport.RoleClient, transport.RoleNode} {
				var got message.Code
				n.handleRemote(from, message.New(op), func(a *message.Message) { got = a.Status })
				if got != message.Unsupported {
					t.Errorf("%s is not a request, but %s got %s", op, from, got)
				}
			}
		}
	}
}

// Only the holder of a lease or run may act in its name, so every logged operation needs a decision. For an operation that
// is newer than the list, FromAnyone in its Spec is the decision "never".
func TestEveryLoggedOperationHasAHolderRule(t *testing.T) {
	// The result of byHolder with no field set, with Value set, and with Token set.
	never, always := [3]bool{}, [3]bool{true, true, true}
	decided := map[message.Op][3]bool{
		message.RUN: always, message.CLAIM: always, message.SETTLE: always,
		message.FREE: {false, true, false}, message.LEASE: {false, true, false}, message.RELEASE: {false, true, true},
	}
	for _, op := range []message.Op{
		message.MALLOC, message.WRITE, message.CAS, message.ADD, message.RESERVE, message.COMMIT, message.CONFIRM, message.ABORT,
		message.OUTCOME, message.DROP, message.FINISH, message.TERM, message.EXPIRE, message.CAPACITY, message.SNAP, message.CHANGE,
		message.PREPARE, message.COMMITPREPARED, message.PAGEOUT, message.MAP, message.TAG, message.REAP, message.RECORD, message.BOOT, message.REPLACE,
		message.RETIRE, message.REGCHANGE, message.REGDONE, message.JOBADD, message.JOBDROP, message.ADMIT, message.DISMISS,
		message.GONE, message.MOVE, message.FOUND, message.RECOVER, message.NAME, message.UPGRADE, message.KEEP, message.FORGET,
		message.RESTORE, message.SCHEDULE, message.MASTER, message.TABLEADD, message.TABLEDROP, message.REGKEY, message.RESOURCES,
		message.WIDEN, message.COMPACT, message.NEEDS, message.REGLAYOUT, message.REGUSE, message.COMPARE,
	} {
		decided[op] = never
	}
	for op := message.NONE; op.Valid(); op++ {
		want, listed := decided[op]
		if op.Logged() && !listed && (op <= message.FORMAT || op.Spec().From != message.FromAnyone) {
			t.Errorf("%s: decide whether a holder sends it in its own name, in byHolder and here", op)
		}
		got := [3]bool{byHolder(&message.Message{Op: op}), byHolder(&message.Message{Op: op, Value: 1}), byHolder(&message.Message{Op: op, Token: 1})}
		if got != want {
			t.Errorf("%s: byHolder is %v, want %v", op, got, want)
		}
	}
}

func TestSenders(t *testing.T) {
	all := []transport.Role{transport.RoleClient, transport.RoleCandidate, transport.RoleLauncher, transport.RoleNode}
	for s, want := range map[message.Sender]string{
		message.FromNodes: "...x", message.FromAnyone: "xxxx", message.FromLauncherOrNodes: "..xx", message.FromJoinersOrNodes: ".xxx", message.FromNobody: "....",
	} {
		got := ""
		for _, r := range all {
			if allows(s, r, true) {
				got += "x"
			} else {
				got += "."
			}
		}
		if got != want {
			t.Errorf("%s: %s, want %s", s, got, want)
		}
	}
	if !allows(message.FromJoinersOrNodes, transport.RoleClient, false) {
		t.Error("without certificates nobody could join")
	}
}
