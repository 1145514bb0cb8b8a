package company

import (
	"testing"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// refusedFree is a request whose refusal is stored.
func refusedFree() *message.Message {
	m := free(0x500000001000)
	m.Client, m.Seq, m.Low = message.ClientID{1}, 1, 1
	return m
}

// ownerWithWording returns an owner whose program has worded the refusal of refusedFree as text, in an entry of the given format.
func ownerWithWording(t *testing.T, format int, text string) *driver {
	t.Helper()
	d, m := &driver{Company: newTest(1)}, refusedFree()
	if r := d.doIn(format, m); r.Code != message.NotAllocated {
		t.Fatalf("FREE of an address that was never allocated = %s, want NotAllocated", r.Code)
	}
	reply := &d.clients.find(m.Client).w.replies.stored()[0]
	reply.extra.text = text
	reply.sum = reply.checksum()
	return d
}

// COMPANY7: two owners word a refusal differently, and one of them has loaded a Raft snapshot. They agree from the first entry of
// format 10 on. The first row is why package refusal still pins the texts: in format 9, another wording is another state.
func TestOwnersWithDifferentTexts(t *testing.T) {
	for name, c := range map[string]struct {
		refusal, next, cut int // the formats of three entries
		agree              bool
	}{
		"format 9":                     {9, 9, 9, false},
		"format 10":                    {10, 10, 10, true},
		"refused before the upgrade":   {9, 10, 10, true},
		"leader unaware of an upgrade": {9, 10, 9, true},
	} {
		t.Run(name, func(t *testing.T) {
			const oneText, otherText = "one wording", "another, longer wording"
			one, other := ownerWithWording(t, c.refusal, oneText), ownerWithWording(t, c.refusal, otherText)
			one.doIn(c.next, malloc(16))
			other.doIn(c.next, malloc(16))
			other.reload(t)

			store := image.NewMemStore()
			if equal := one.cut(t, c.cut, store, new(ChunkCache)) == other.cut(t, c.cut, store, new(ChunkCache)); equal != c.agree {
				t.Errorf("the roots of the heap snapshots are equal: %v, want %v", equal, c.agree)
			}
			if equal := sumsOf(one.Company, 0).Root == sumsOf(other.Company, 0).Root; equal != c.agree {
				t.Errorf("the checksums are equal: %v, want %v", equal, c.agree)
			}

			for d, want := range map[*driver]string{one: oneText, other: otherText} {
				if r := d.doIn(c.cut, refusedFree()); r.Code != message.NotAllocated || r.Text != want {
					t.Errorf("a retry got %s %q, want NotAllocated %q", r.Code, r.Text, want)
				}
			}
		})
	}
}

// COMPANY7: only the text is local. Owners that have stored different codes still differ.
func TestChecksumsCoverTheCodeOfARefusal(t *testing.T) {
	one, other := ownerWithWording(t, 10, "text"), ownerWithWording(t, 10, "text")
	reply := &other.clients.find(refusedFree().Client).w.replies.stored()[0]
	reply.code = message.AlreadyFree
	reply.sum = reply.checksum()
	if sumsOf(one.Company, 0).Root == sumsOf(other.Company, 0).Root {
		t.Error("owners with different stored codes have the same checksum")
	}
}

// A heap snapshot keeps a refusal without its text. A retry after a restore gets the same code, and a text that says so.
func TestRetryAfterRestoreIsRefusedAgain(t *testing.T) {
	d, store := ownerWithWording(t, 10, "a wording"), image.NewMemStore()
	restored := &driver{Company: restoreCompany(t, store, d.cut(t, 10, store, new(ChunkCache)), true)}
	if version := restored.Snapshot().version(); version > beforeHistory {
		t.Errorf("the heap snapshot has version %d, but released clients read at most %d", version, beforeHistory)
	}

	restored.doIn(10, malloc(16)) // if the FREE were applied again, it would now succeed
	if r := restored.doIn(10, refusedFree()); r.Code != message.NotAllocated || r.Text != refusedBeforeSnapshot {
		t.Errorf("a retry got %s %q, want NotAllocated %q", r.Code, r.Text, refusedBeforeSnapshot)
	}
}
