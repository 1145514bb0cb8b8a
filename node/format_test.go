package node

import (
	"testing"

	"dmalloc/message"
)

// A new logged operation must be listed here: an older program that is sent it in the log cannot apply it.
func TestEveryLoggedOperationHasAFormat(t *testing.T) {
	const byDirectory = -1 // the directory refuses it, when it applies it, unless the format has it
	decided := map[message.Op]int{}
	for format, ops := range map[int][]message.Op{
		0: {message.MALLOC, message.FREE, message.WRITE, message.RESERVE, message.COMMIT, message.CONFIRM, message.ABORT, message.OUTCOME,
			message.DROP, message.FINISH, message.TERM, message.CAS, message.ADD, message.LEASE, message.RELEASE, message.EXPIRE, message.CAPACITY,
			message.RUN, message.CLAIM, message.SETTLE}, // runs are a setting, which format 3 refuses
		5: {message.SNAP, message.CHANGE, message.PLEDGE, message.FULFIL, message.PAGEOUT, message.MAP},
		6: {message.TAG, message.RECORD},
		byDirectory: {message.BOOT, message.REPLACE, message.RETIRE, message.REGCHANGE, message.REGDONE, message.JOBADD, message.JOBDROP,
			message.ADMIT, message.DISMISS, message.GONE, message.MOVE, message.FOUND, message.RECOVER, message.NAME, message.UPGRADE,
			message.KEEP, message.FORGET, message.RESTORE, message.SCHEDULE, message.MASTER, message.TABLEADD, message.TABLEDROP,
			message.REGKEY},
	} {
		for _, op := range ops {
			decided[op] = format
		}
	}
	for op := message.Op(0); op.Valid(); op++ {
		want, listed := decided[op]
		got, _ := formatFor(message.New(op))
		switch {
		case op.Logged() != listed:
			t.Errorf("%s: logged %v, listed %v; decide which format it needs, in formatFor and here", op, op.Logged(), listed)
		case got != max(want, 0):
			t.Errorf("%s needs format %d, and formatFor says %d", op, want, got)
		}
	}
}

// The released program of format 5 would skip a whole batch that has an operation of format 6.
func TestFormat5LogsNoNewerOperation(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 1, -1, func(s *message.Settings) { s.Version, s.Replicas, s.RegisterReplicas = 5, 1, 1 })
	for op, company := range map[message.Op]message.CompanyID{message.TAG: 1, message.RECORD: 0} {
		m := message.New(op)
		m.Company, m.Address = company, message.CompanyID(1).Base()+message.PageSize
		answer := make(chan *message.Message, 1)
		h.any().Handle(m, func(a *message.Message) { answer <- a })
		if a := <-answer; a.Status != message.Unsupported || a.Index != 0 {
			t.Errorf("%s in format 5: %v", op, a)
		}
	}
}

func TestOldFormatLogsNoSnapshot(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 1, -1, func(s *message.Settings) { s.Version, s.Replicas, s.RegisterReplicas = 4, 1, 1 })
	m := message.New(message.SNAP)
	m.Company, m.Value, m.Token, m.Length = 1, message.SnapHold, 1, 1
	if a, err := h.any().heap.Forward(t.Context(), 1, m); err != nil || a.Status != message.Unsupported || a.Index != 0 {
		t.Errorf("SNAP in format 4: %v, %v", a, err)
	}
}

// A node that does not own the directory hears of an upgrade late. It must not refuse what the new format allows.
func TestNoRefusalFromStaleFormat(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 1, -1, func(s *message.Settings) { s.Version, s.Replicas, s.RegisterReplicas = 4, 1, 1 })
	n := h.any()
	before := n.directory.Load()
	if _, err := n.heap.Raise(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.directory.Store(before)
	refusal := make(chan *message.Message, 1)
	if !n.may(message.New(message.SNAP), func(a *message.Message) { refusal <- a }) {
		if a := <-refusal; a.Status == message.Unsupported {
			t.Error(a.Text)
		}
	}
}
