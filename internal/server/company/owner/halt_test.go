package owner

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// unreadableEntries returns entries that a newer program could write, by the reason that an owner must give.
func unreadableEntries(t *testing.T) map[string][]byte {
	entry := func(format int) []byte {
		m := message.New(message.FREE)
		m.Seq = 99
		b, err := (&message.Batch{Format: format, Messages: []*message.Message{m}}).Append(nil)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	unknownOp := entry(message.LatestFormat)
	unknownOp[bytes.LastIndex(unknownOp, []byte{message.Version, byte(message.FREE)})+1] = 255
	return map[string][]byte{
		"unsupported batch version":                           {200, 1, 2, 3},
		"unknown operation 255":                               unknownOp,
		fmt.Sprintf("data format %d", message.LatestFormat+1): entry(message.LatestFormat + 1),
	}
}

// OWNER7: the owner reports the entry, applies nothing after it, and no longer leads.
func TestOwnerStopsAtAnEntryItCannotApply(t *testing.T) {
	for reason, entry := range unreadableEntries(t) {
		t.Run(reason, func(t *testing.T) {
			cfg, failed := singleNodeConfig(memdir.New(t)), make(chan error, 1)
			cfg.Failed = func(err error) { failed <- err }
			h, r, state, err := openSingleNode(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer h.Close()
			awaitCaughtUp(t, r)
			if code := propose(r, 1, 0); code != message.Done {
				t.Fatal(code)
			}
			if _, err := h.nh.Propose(r.session, entry, h.scheduler.timeout(time.Minute)); err != nil {
				t.Fatal(err)
			}
			if code := propose(r, 2, 0); code == message.Done {
				t.Fatal("a write after the entry was acknowledged")
			}
			if text := (<-failed).Error(); !strings.Contains(text, reason) || !strings.Contains(text, "of company 1") || !strings.Contains(text, "same dmalloc version") {
				t.Errorf("the node ends with: %s", text)
			}
			waitUntil(t, "the owner resigns", func() bool { return !r.Leads() })
			r.View(func(Machine) {
				if len(state.seqs) != 1 {
					t.Errorf("applied %v, want only 1", state.seqs)
				}
			})
		})
	}
}

// `recover` applies the end of the log outside Raft, and must not skip an entry either.
func TestRecoveryRefusesAnEntryItCannotApply(t *testing.T) {
	for reason, entry := range unreadableEntries(t) {
		c := &machine{id: 1, state: &seqMachine{}}
		_, err := c.retire(func(uint64) (uint64, []pb.Entry) { return 1, []pb.Entry{{Index: 1, Cmd: entry}} })
		if err == nil || !strings.Contains(err.Error(), reason) || c.retired {
			t.Errorf("%s: %v", reason, err)
		}
	}
}

func TestOwnerStopsAtASnapshotItCannotLoad(t *testing.T) {
	var halted error
	c := &machine{id: 1, state: &seqMachine{}, halt: func(err error) { halted = err }}
	if err := c.RecoverFromSnapshot(strings.NewReader("odd"), nil, nil); err == nil || halted != err || !strings.Contains(err.Error(), "a snapshot of company 1") {
		t.Errorf("returned %v, reported %v", err, halted)
	}
}

// An entry that does not decode stops all owners, so a leader must never write one.
func TestLeaderLogsOnlyWhatDecodes(t *testing.T) {
	for name, spoil := range map[string]func(*message.Message){
		"company": func(m *message.Message) { m.Company = message.MaxCompany + 1 },
		"node":    func(m *message.Message) { m.Final = message.MaxNodes },
		"block":   func(m *message.Message) { m.Blocks = []message.Block{{Company: message.MaxCompany + 1}} },
	} {
		m := message.New(message.FREE)
		spoil(m)
		if entry, err := encodeEntry(&message.Batch{}, []request{{m: m}}, 0); err == nil {
			_, err = message.DecodeBatch(entry)
			t.Errorf("a message with an invalid %s was encoded; decoding it gives: %v", name, err)
		}
	}
}
