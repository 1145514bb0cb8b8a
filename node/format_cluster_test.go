package node_test

import (
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// The released program of format 5 would skip a whole batch that has an operation of format 6.
func TestFormat5LogsNoNewerOperation(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1, testcluster.Format(5))
		for op, company := range map[message.Op]message.CompanyID{message.TAG: 1, message.RECORD: 0} {
			m := message.New(op)
			m.Company, m.Address = company, message.CompanyID(1).Base()+message.PageSize
			answer := make(chan *message.Message, 1)
			h.Any().Handle(m, func(a *message.Message) { answer <- a })
			if a := <-answer; a.Status != message.Unsupported || a.Index != 0 {
				t.Errorf("%s in format 5: %v", op, a)
			}
		}
	})
}

func TestOldFormatLogsNoSnapshot(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1, testcluster.Format(4))
		m := message.New(message.SNAP)
		m.Company, m.Value, m.Token, m.Length = 1, message.SnapHold, 1, 1
		if a, err := h.Heap().Forward(t.Context(), 1, m); err != nil || a.Status != message.Unsupported || a.Index != 0 {
			t.Errorf("SNAP in format 4: %v, %v", a, err)
		}
	})
}

// A node that does not own the directory learns of an upgrade late. It must not refuse what the new format allows.
func TestNoRefusalFromStaleFormat(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1, testcluster.Format(4))
		n := h.Any()
		before := n.CachedDirectory()
		if _, err := n.Heap().Raise(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.SetCachedDirectory(before)
		refusal := make(chan *message.Message, 1)
		if !n.CheckFormat(message.New(message.SNAP), func(a *message.Message) { refusal <- a }) {
			if a := <-refusal; a.Status == message.Unsupported {
				t.Error(a.Text)
			}
		}
	})
}
