package company

import (
	"bytes"
	"encoding/binary"
	"testing"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/message"
)

// reloading applies entries of format 7.
type reloading struct {
	*Company
	t    *testing.T
	next uint64 // client ID
}

func (c *reloading) apply(elapsed uint64, all ...*message.Message) []Result {
	return c.Apply(c.index+1, &message.Batch{Format: 7, Elapsed: elapsed, Messages: all}).Results
}

// reload replaces the company with one that is loaded from its snapshot.
func (c *reloading) reload() {
	var first, second bytes.Buffer
	_, err := c.Snapshot().WriteTo(&first)
	if err == nil {
		c.Company, err = Load(bytes.NewReader(first.Bytes()), c.cfg)
	}
	if err == nil {
		_, err = c.Snapshot().WriteTo(&second)
	}
	if err != nil || !bytes.Equal(first.Bytes(), second.Bytes()) {
		c.t.Fatalf("the loaded company differs, or: %v", err)
	}
}

func addOne(a message.Addr, client, seq uint64, attempt message.Attempt) *message.Message {
	m := message.New(message.ADD)
	binary.LittleEndian.PutUint64(m.Client[:], client)
	m.Seq, m.Low, m.Address, m.Value, m.Attempt = seq, 1, a, 1, attempt
	return m
}

func TestEvictedRequestsAreNotAppliedAgain(t *testing.T) {
	c := &reloading{Company: New(Config{ID: 1, Capacity: 1 << 20}), t: t, next: 100}
	malloc := message.New(message.MALLOC)
	malloc.Size = 16
	a := c.apply(0, malloc)[0].Address
	expect := func(what string, want message.Code, m *message.Message) {
		t.Helper()
		if got := c.apply(0, m)[0]; got.Code != want {
			t.Errorf("%s: %s (%s), want %s", what, got.Code, got.Text, want)
		}
	}
	keyed := func(key uint64, attempt uint32) message.Attempt {
		return message.Attempt{Key: key, ID: evicted.NewID(attempt, 1)}
	}
	c.apply(0, addOne(a, 1, 1, keyed(1, 1)), addOne(a, 2, 1, message.Attempt{Key: 2}), addOne(a, 3, 1, message.Attempt{}))
	for seq := range uint64(MaxClients / 4096) { // client 4 stays active throughout
		flood := []*message.Message{addOne(a+8, 4, seq+1, message.Attempt{})}
		for range 4096 {
			c.next++
			flood = append(flood, addOne(a+8, c.next, 1, keyed(9, 1)))
		}
		for _, r := range c.apply(1000, flood...) {
			if r.Code != message.Done {
				t.Fatalf("a step of a long first attempt was refused: %s", r.Text)
			}
		}
	}
	c.reload()
	if replies, keys := c.RetryWindows(); replies != 15_000 || keys != retention {
		t.Errorf("the windows are %d ms and %d ms, want 15000 and %d", replies, keys, retention)
	}
	expect("a retry with only a key", message.TooOld, addOne(a, 1, 1, keyed(1, 2)))
	expect("a retry with a key and an age", message.TooOld, addOne(a, 2, 1, message.Attempt{Key: 2, Age: 16_000}))
	expect("a resent copy without a key", message.TooOld, addOne(a, 3, 1, message.Attempt{Age: 16_000}))
	expect("a recent request whose first copy was lost", message.Done, addOne(a+8, 5, 1, message.Attempt{Age: 3_000}))
	expect("an old request of a client that was never evicted", message.Done, addOne(a+8, 4, 99, message.Attempt{Age: 16_000}))
	expect("a new key", message.Done, addOne(a+8, 6, 1, keyed(6, 1)))
	if got := c.apply(0, addOne(a, 7, 1, message.Attempt{}))[0].Value; got != 3 {
		t.Errorf("three requests have added %d", got)
	}
	if v := c.Snapshot().forHeapSnapshot().version(); v > beforeHistory {
		t.Errorf("a heap snapshot has version %d, which released clients cannot read", v)
	}
}

// Whoever sends COMMITPREPARED first, the transaction's own client must learn the version.
func TestRepeatedCommitReturnsTheVersion(t *testing.T) {
	c := &reloading{Company: New(Config{ID: 1, Capacity: 1 << 20}), t: t}
	prepareMsg, commitMsg := message.New(message.PREPARE), message.New(message.COMMITPREPARED)
	prepareMsg.Txn, prepareMsg.Value = message.Txn{Client: message.ClientID{1}, Seq: 1}, 2
	prepareMsg.Data, commitMsg.Txn = message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: []byte("table id\x01k"), Value: 1, Data: []byte("v")}), prepareMsg.Txn
	first := c.apply(0, prepareMsg, commitMsg)[1].Length
	c.reload()
	if again := c.apply(0, commitMsg)[0].Length; first == 0 || again != first {
		t.Errorf("the first COMMITPREPARED returned version %d, and the second %d", first, again)
	}
}

func TestGapsOfEarlierLeaders(t *testing.T) {
	c := &reloading{Company: New(Config{ID: 1, Capacity: 1 << 20}), t: t}
	pageOut := func(term, written, reserve uint64) Result {
		m := message.New(message.PAGEOUT)
		m.Term, m.Token, m.Size = term, written, reserve
		return c.apply(0, m)[0]
	}
	first := pageOut(1, 0, 100)
	pageOut(1, first.Value+7, 0)
	pageOut(1, 0, 0)
	pageOut(2, 0, 100)
	pageOut(2, 1<<63, 0) // it has written everything back, and stopped
	pageOut(3, 0, 100)
	c.reload()
	if rows, _ := message.ParseFeedRows(c.AppendGaps(nil)); len(rows) != 1 || rows[0].Before != first.Value+7 || rows[0].Version != first.Length+1 {
		t.Errorf("the gaps are %+v, want only the one between %d and %d", rows, first.Value+7, first.Length+1)
	}
	for term := range uint64(2 * maxGaps) {
		pageOut(4+term, 0, 100)
	}
	if c.reload(); len(c.live.lost) != maxGaps {
		t.Errorf("%d gaps, want %d", len(c.live.lost), maxGaps)
	}
}

// EVICTED6
func TestRequestFromBeforeAnUpgradeLeavesATombstone(t *testing.T) {
	for format, want := range map[int]message.Code{7: message.Done, 8: message.TooOld} {
		c := New(Config{ID: 1, Capacity: 1 << 20})
		c.clients.limit = 1
		c.sealFields()
		apply := func(format int, m *message.Message) Result {
			return c.Apply(c.index+1, &message.Batch{Format: format, Messages: []*message.Message{m}}).Results[0]
		}
		a := apply(6, &message.Message{Op: message.MALLOC, Size: 8}).Address
		apply(6, addOne(a, 1, 1, message.Attempt{}))
		for _, retry := range []message.Attempt{{Key: 1, ID: evicted.NewID(1, 1)}, {}} {
			apply(format, addOne(a, 2, 1, message.Attempt{ID: 1}))
			if got := apply(format, addOne(a, 1, 1, retry)).Code; got != want {
				t.Errorf("format %d, %+v: %s, want %s", format, retry, got, want)
			}
		}
	}
}
