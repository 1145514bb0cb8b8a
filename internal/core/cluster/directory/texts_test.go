package directory

import (
	"bytes"
	"crypto/sha256"
	"strings"
	"testing"
	"unicode/utf8"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

func refusedDrop() *message.Message { return numbered(message.JOBDROP, 1, "absent") }

// ownerWithWording returns an owner whose program has worded the refusal of refusedDrop as text.
func ownerWithWording(format int, text string) *State {
	s := stateOfFormat(format)
	s.applyOnce(1, refusedDrop(), func() company.Result { return company.Result{Code: message.NoSuchJob, Text: text} })
	s.seal()
	return s
}

func reloaded(t *testing.T, s *State) *State {
	t.Helper()
	loaded, err := Load(bytes.NewReader(snapshotBytes(t, s.Snapshot())))
	if err != nil {
		t.Fatal(err)
	}
	return loaded
}

// DIRECTORY25: from format 10 on, owners that word a refusal differently have the same checksum. Each answers a retry with its own
// text, also after loading a snapshot.
func TestOwnersWithDifferentTexts(t *testing.T) {
	const oneText, otherText = "one wording", "another, longer wording"
	for format, agree := range map[int]bool{9: false, 10: true} {
		one, other := ownerWithWording(format, oneText), reloaded(t, ownerWithWording(format, otherText))
		if equal := one.Snapshot().Checksum() == other.Snapshot().Checksum(); equal != agree {
			t.Errorf("format %d: the checksums are equal: %v, want %v", format, equal, agree)
		}
		for s, want := range map[*State]string{one: oneText, other: otherText} {
			if a := send(s, refusedDrop()); a.Status != message.NoSuchJob || a.Text != want {
				t.Errorf("format %d: a retry got %s %q, want NoSuchJob %q", format, a.Status, a.Text, want)
			}
		}
	}
}

// Owners that run the previous release hash the bytes of their Raft snapshot.
func TestChecksumOfFormat9IsThatOfTheSnapshot(t *testing.T) {
	s := ownerWithWording(9, "a wording").Snapshot()
	if s.Checksum() != sha256.Sum256(snapshotBytes(t, s)) {
		t.Error("the checksum is not the SHA-256 of the snapshot")
	}
}

// fillWindow records results of the given total size.
func fillWindow(s *State, total int) {
	for seq := uint64(100); total > 0; seq++ {
		size := min(total, message.MaxData)
		send(s, recordStep(seq, message.RecordResult, string(make([]byte, size))))
		total -= size
	}
}

// In format 9, one more byte of text decides whether a reply is evicted. That is why package refusal still pins the texts: the replay
// of an old log would evict other replies. In format 10, the length does not matter (DIRECTORY25).
func TestEvictionByTheLengthOfATextEndsWithFormat9(t *testing.T) {
	for _, c := range []struct {
		format, textBytes, freeBytes int
		kept                         bool
	}{
		{9, 20, 20, true},
		{9, 21, 20, false},
		{10, 1, localTextBytes - 1, false},
		{10, message.MaxText, localTextBytes, true},
	} {
		s := ownerWithWording(c.format, strings.Repeat("x", c.textBytes))
		fillWindow(s, maxReplyBytes-c.freeBytes)
		m := refusedDrop()
		if kept := s.dedup.byID[requestID{m.Client, m.Seq}] != nil; kept != c.kept {
			t.Errorf("format %d, a text of %d bytes and space for %d: kept is %v, want %v", c.format, c.textBytes, c.freeBytes, kept, c.kept)
		}
	}
}

// A local text counts with a fixed size, so the window's bound holds only if it is no longer.
func TestLongLocalTextIsCut(t *testing.T) {
	a := send(ownerWithWording(10, strings.Repeat("é", localTextBytes)), refusedDrop())
	if len(a.Text) > localTextBytes || !utf8.ValidString(a.Text) || !strings.HasSuffix(a.Text, "é...") {
		t.Errorf("a retry got %d bytes, want at most %d of valid UTF-8 that end with an ellipsis: %q", len(a.Text), localTextBytes, a.Text)
	}
}

// The text that a client records is data: it counts by its size, stays whole, and is part of the checksum.
func TestRecordedRefusalIsReplicated(t *testing.T) {
	recorded := func(text string) *State {
		s, m := stateOfFormat(10), recordStep(1, message.RecordRefusal, text)
		m.Size = uint64(message.Missing)
		send(s, m)
		return reloaded(t, s)
	}
	long := strings.Repeat("x", message.MaxText)
	one, other := recorded(long), recorded("y"+long[1:])
	if one.dedup.size != len(long) {
		t.Errorf("the refusal counts %d bytes, want %d", one.dedup.size, len(long))
	}
	if one.Snapshot().Checksum() == other.Snapshot().Checksum() {
		t.Error("different recorded texts have the same checksum")
	}
	if a := send(one, recordStep(1, message.RecordQuery, "")); a.Text != long {
		t.Errorf("a query got %d bytes of text, want %d", len(a.Text), len(long))
	}
}

// A window with refusals from both sides of the upgrade counts the same on an owner that has replayed and on one that has loaded.
func TestWindowAcrossTheUpgrade(t *testing.T) {
	const text = "a wording"
	s := ownerWithWording(9, text)
	send(s, valueMessage(message.UPGRADE, 10))
	send(s, numbered(message.JOBDROP, 2, "absent"))

	loaded := reloaded(t, s)
	if want := len(text) + localTextBytes; s.dedup.size != want || loaded.dedup.size != want {
		t.Errorf("the window counts %d bytes after replay and %d after loading, want %d", s.dedup.size, loaded.dedup.size, want)
	}
	if s.Snapshot().Checksum() != loaded.Snapshot().Checksum() {
		t.Error("the owner that has loaded a snapshot has another checksum")
	}
}
