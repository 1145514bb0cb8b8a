package company

import (
	"bytes"
	"testing"

	"dmalloc/message"
)

// REFUSAL4: the state keeps the stored wording, and both the first reply and a replayed one have the display wording.
func TestRefusalsAreRewordedOnlyInReplies(t *testing.T) {
	const (
		stored = "0x500000001000 was never allocated; list the allocations with t"
		shown  = "0x500000001000 was never allocated; run `t` to list the allocations"
	)
	cfg := Config{ID: 1, Capacity: testCapacity}
	m := message.New(message.FREE)
	m.Client, m.Seq, m.Low, m.Address = message.ClientID{1}, 1, 1, 0x500000001000
	c := New(cfg)
	for index := uint64(1); index <= 2; index++ {
		r := c.Apply(index, &message.Batch{Messages: []*message.Message{m}}).Results[0]
		if reply := r.Answer(m); r.Index != 1 || r.Text != stored || reply.Text != shown {
			t.Errorf("entry %d: the result of entry %d is %q, and the reply is %q", index, r.Index, r.Text, reply.Text)
		}
		snapshot := save(t, c)
		if !bytes.Contains(snapshot, []byte(stored)) {
			t.Errorf("entry %d: the Raft snapshot does not contain %q", index, stored)
		}
		var err error
		if c, err = Load(bytes.NewReader(snapshot), cfg); err != nil {
			t.Fatal(err)
		}
	}
}
