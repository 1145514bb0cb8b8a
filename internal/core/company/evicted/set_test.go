package evicted

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

func attempt(key uint64, number uint32, caller uint8) message.Attempt {
	return message.Attempt{Key: key, ID: NewID(number, caller)}
}

// EVICTED1
func TestAgeAgainstHorizon(t *testing.T) {
	var s Set
	if s.Refuses(message.Attempt{Age: 1 << 31}, s.Replies, 60_000) {
		t.Error("a retry was refused although nothing was evicted")
	}
	s.Add(message.Attempt{}, 50_000, 60_000)
	for age, want := range map[uint32]bool{0: false, 1: false, 8_999: false, 9_000: true, 1 << 31: true} {
		if got := s.Refuses(message.Attempt{Age: age}, s.Replies, 60_000); got != want {
			t.Errorf("age %d ms in a window of %d ms: refused %v, want %v", age, s.Replies.Window(60_000), got, want)
		}
	}
}

// EVICTED2, EVICTED4
func TestTombstonesOfOneRequest(t *testing.T) {
	var s Set
	first, second := attempt(1, 1, 0), attempt(1, 2, 0)
	for range 10_000 {
		s.Add(first, 5, 5)
	}
	if s.len() != 1 || s.Refuses(first, 0, 5) || !s.Refuses(second, 0, 5) || s.Refuses(attempt(2, 2, 0), 0, 5) {
		t.Errorf("%d tombstones of one attempt; there must be one, which refuses only the key's other attempts", s.len())
	}
	s.Add(second, 5, 5)
	s.Add(attempt(1, 3, 0), 5, 5)
	if s.len() != 2 || !s.Refuses(first, 0, 5) || !s.Refuses(second, 0, 5) {
		t.Errorf("%d tombstones of three attempts; there must be two, which refuse all", s.len())
	}
	if s.Expire(6 + lifetime); s.len() != 0 || s.Refuses(second, 0, 6+lifetime) {
		t.Error("the tombstones have not expired")
	}
	for _, other := range []message.Attempt{second, {Key: 1}} {
		var shared Set
		if shared.Add(Join(first, other), 5, 5); !shared.Refuses(first, 0, 5) || !shared.Refuses(other, 0, 5) {
			t.Errorf("replies that %+v has shared with %+v must refuse both", first, other)
		}
	}
}

// EVICTED3
func TestBusiestCallerLosesFirst(t *testing.T) {
	var s Set
	s.Add(attempt(1, 1, 7), 0, 0)
	for i := range uint64(2 * MaxTombstones) {
		s.Add(attempt(2+i, 1, 8), i/1000, i/1000)
	}
	if s.len() != MaxTombstones || !s.Refuses(attempt(1, 2, 7), 0, 524) || s.Refuses(attempt(2, 2, 8), 0, 524) {
		t.Errorf("%d tombstones; the quiet caller must keep its only one, and the busy one lose its oldest", s.len())
	}
	s.Add(attempt(1<<40, 1, Timed), 524, 524)
	s.Add(attempt(1<<41, 1, Timed), 524, 524)
	if s.Refuses(attempt(1<<40, 2, Timed), 0, 524) || !s.Refuses(attempt(1<<41, 2, Timed), 0, 524) {
		t.Error("the tombstones of requests that say their age must go first")
	}
	if got := s.Keys.Window(524); got != MaxTombstones/1000 {
		t.Errorf("the window of keys is %d ms, want %d", got, MaxTombstones/1000)
	}
}

// An owner that has loaded a snapshot must decide as the others do, and a clone must not change.
func TestParsedSetDecidesAlike(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s, parsed Set
		clock := uint64(0)
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			clone := s.Clone()
			before := clone.Append(nil)
			parsed, _ = Parse(before, clock)
			clock += rapid.Uint64Range(0, lifetime/4).Draw(t, "elapsed")
			a := attempt(rapid.Uint64Range(1, 4).Draw(t, "key"), rapid.Uint32Range(0, 2).Draw(t, "attempt"), rapid.Uint8Range(0, 2).Draw(t, "caller"))
			if s.Refuses(a, s.Replies, clock) != parsed.Refuses(a, parsed.Replies, clock) {
				t.Fatalf("only one of the sets refuses %+v", a)
			}
			for _, x := range []*Set{&s, &parsed} {
				x.Expire(clock)
				x.Add(a, clock, clock)
			}
			if !bytes.Equal(s.Append(nil), parsed.Append(nil)) || !bytes.Equal(clone.Append(nil), before) {
				t.Fatal("the sets have diverged, or the clone has changed")
			}
		}
	})
}

func FuzzParse(f *testing.F) {
	var s Set
	s.Add(attempt(1, 1, 1), 5, 5)
	s.Add(attempt(2, 1, 2), 6, 6)
	f.Add(s.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := Parse(b, 1<<40); err == nil {
			if !bytes.Equal(s.Append(nil), b) {
				t.Fatal("the set has another encoding")
			}
			s.Expire(1 << 41)
		}
	})
}

func TestRetriesAfterARecovery(t *testing.T) {
	change := func(key string, txn message.Txn) message.Message {
		return message.Message{Op: message.CHANGE, Txn: txn, Data: message.AppendItem(nil, &message.Item{Kind: message.DropKey, Key: []byte(key)})}
	}
	put, lock := change("tableID.key", message.Txn{}), message.LockTable+"kname"
	s, err := Parse((&Set{Recovery: 5001}).Clone().Append(nil), 5000)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		m    message.Message
		age  uint32
		want bool
	}{
		"a key from before":    {put, 300, true},
		"a key from afterward": {put, 299, false},
		"a first copy":         {put, 0, false},
		"a batch of keys":      {message.Message{Op: message.BATCH, Value: uint64(message.CHANGE)}, 300, true},
		"a batch of writes":    {message.Message{Op: message.BATCH, Value: uint64(message.WRITE)}, 300, false},
		"a write":              {message.Message{Op: message.WRITE}, 300, false},
		"a lock":               {change(lock, message.Txn{}), 300, false},
		"a transaction's home": {change(lock, message.Txn{Seq: 1}), 300, true},
	} {
		if c.m.Attempt.Age = c.age; s.MayHaveLost(&c.m, 5300) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
		if new(Set).MayHaveLost(&c.m, 0) {
			t.Errorf("%s is refused without a recovery", name)
		}
	}
}
