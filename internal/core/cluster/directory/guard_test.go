package directory

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/testing/bitflip"
	"dmalloc/message"
)

// damageIn returns the damage that f meets, if any.
func damageIn(f func()) (err error) {
	defer integrity.Catch(&err)
	f()
	return nil
}

// scrub makes a whole pass, in small steps.
func scrub(s *State) {
	for at := new(company.ScrubPosition); !s.Scrub(at, 500); {
	}
}

// varied returns the snapshot of a state that has names, a fence and stored replies.
func varied(t *testing.T) []byte {
	s := withIndex(70)
	applyOnly(s, reportStep(message.NameSync, 0, message.NameReport{Company: 1, Fence: message.TagFence{Index: 9, Last: 200, Pending: []uint64{150}}}))
	for seq := range uint64(10) {
		send(s, recordStep(seq+1, message.RecordResult, "outcome"))
	}
	return snapshotBytes(t, s.Snapshot())
}

// uses are the ways in which data leaves a state. Each returns what a client or another owner would get.
var uses = map[string]func(*testing.T, *State) []byte{
	"DIRECTORY": func(_ *testing.T, s *State) []byte { return s.Read(message.New(message.DIRECTORY)).Data },
	"adoption":  func(_ *testing.T, s *State) []byte { return message.JSON(s.Current()) },
	"NAMES":     func(t *testing.T, s *State) []byte { return message.EncodeNames(indexed(t, s)) },
	"snapshot":  func(t *testing.T, s *State) []byte { return snapshotBytes(t, s.Snapshot()) },
	"changes": func(t *testing.T, s *State) []byte {
		results := []company.Result{
			applyOnly(s, entryStep(message.NameClaim, nthName(149))),
			applyOnly(s, entryStep(message.NameClaim, nthName(150))),
			applyOnly(s, entryStep(message.NamePurge, nthName(7))),
			applyOnly(s, bootMessage(1, 5, 0, "a")),
			applyOnly(s, recordStep(3, message.RecordResult, "outcome")),
		}
		return append(message.JSON(results), snapshotBytes(t, s.Snapshot())...)
	},
}

// DIRECTORY26: after a flip of any bit, each use has its usual result or fails. If one fails, so does a scrub.
func TestFlippedBitIsHarmlessOrFound(t *testing.T) {
	snapshot := varied(t)
	load := func() *State {
		s, err := Load(bytes.NewReader(snapshot))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}

	for name, use := range uses {
		want := use(t, load())
		found := 0
		for seed := range uint64(150) {
			s := load()
			// A request whose ID is damaged in the index counts as new. Only a scrub notices that: see TestScrubFindsUnindexedReply.
			regions := bitflip.Regions(s, ".dedup.byID")
			r, bit, _ := bitflip.Pick(rand.New(rand.NewPCG(seed, 0)), regions, func(r bitflip.Region) bool { return r.Kind == bitflip.Data })
			r.Flip(bit)
			scrubbed := damageIn(func() { scrub(s) })

			var got []byte
			if damage := damageIn(func() { got = use(t, s) }); damage == nil && !bytes.Equal(got, want) {
				t.Errorf("%s, seed %d: a flip in %s gives a wrong result", name, seed, r.Path)
			} else if damage != nil && scrubbed == nil {
				t.Errorf("%s, seed %d: the scrub has missed a flip in %s", name, seed, r.Path)
			} else if damage != nil {
				found++
			}
		}
		if found == 0 {
			t.Errorf("%s has met no damage", name)
		}
	}
}

func TestScrubFindsUnindexedReply(t *testing.T) {
	s := stateOfFormat(message.LatestFormat)
	m := recordStep(1, message.RecordResult, "outcome")
	send(s, m)
	delete(s.dedup.byID, requestID{m.Client, m.Seq})
	if damageIn(func() { scrub(s) }) == nil {
		t.Error("the scrub has found nothing")
	}
}

// A snapshot is written later than it is taken, and shares memory with the state meanwhile.
func TestSnapshotChecksWhenItIsWritten(t *testing.T) {
	s := stateOfFormat(message.LatestFormat)
	snapshot := s.Snapshot()
	s.d.Epoch ^= 4
	if damageIn(func() { _, _ = snapshot.WriteTo(io.Discard) }) == nil || damageIn(func() { snapshot.Checksum() }) == nil {
		t.Error("the damage was written or hashed")
	}
}

// The injected fault is found, and does not touch what others have got from the state.
func TestFlip(t *testing.T) {
	for _, names := range []int{0, 1, message.MaxListedNames + 1} {
		for seed := range uint64(5) {
			s := withIndex(names)
			snapshot := s.Snapshot()
			before := snapshot.Checksum()
			s.Flip(seed)
			if damageIn(func() { scrub(s) }) == nil || snapshot.Checksum() != before {
				t.Errorf("%d names, seed %d: the scrub has missed the flip, or an earlier snapshot has it", names, seed)
			}
		}
	}
}

func BenchmarkCheckFullList(b *testing.B) {
	s := withIndex(message.MaxListedNames)
	for b.Loop() {
		s.Current()
	}
}
