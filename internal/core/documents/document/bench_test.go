package document

import (
	"fmt"
	"slices"
	"testing"
)

// list returns a document of n small entries.
func list(n int) *Document {
	d := New("groceries")
	for i := range n {
		d.Entries = append(d.Entries, Entry{ID: fmt.Sprintf("entry-%05d", i), Sig: fmt.Sprintf("s%09d", i), Body: []byte(`{"text":"a bottle of oat milk","done":false,"by":"alice"}`)})
	}
	return d
}

// modified returns changes to n entries that are spread over the document.
func modified(d *Document, n int) (all []Change) {
	for i := range n {
		e := d.Entries[(i*len(d.Entries)/n+len(d.Entries)/2)%len(d.Entries)]
		e.Sig = fmt.Sprintf("t%09d", i)
		all = append(all, Change{Kind: Modify, Entry: e})
	}
	return all
}

// The cost of an edit in the state machine.
func BenchmarkMerge(b *testing.B) {
	run := func(name string, d *Document, changes []Change) {
		b.Run(name, func(b *testing.B) {
			stored, err := Put(nil, d)
			if err != nil {
				b.Fatal(err)
			}
			edit := AppendEdit(nil, &Edit{ID: "abcdefghijklmnop", Rev: 1, Changes: Annotate(changes, d)})
			b.ReportAllocs()
			for b.Loop() {
				if _, _, err := Merge(stored, 1, edit); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	for _, n := range []int{1, 10, 100, MaxEntries} {
		run(fmt.Sprintf("1 of %d", n), list(n), modified(list(n), 1))
	}
	full := list(MaxEntries)
	run("1024 of 4096", full, modified(full, MaxChanges))
	half := list(MaxEntries / 2)
	more := list(MaxEntries/2 + MaxChanges)
	slices.Reverse(more.Entries)
	more.Entries = slices.Concat(half.Entries[:1000], more.Entries[:MaxChanges], half.Entries[1000:])
	run("1024 new", half, Diff(half, more))
	var moves []Change
	for i := range MaxChanges {
		moves = append(moves, Change{Kind: Move, Index: i * 7919 % MaxEntries, Entry: Entry{ID: full.Entries[i*6151%MaxEntries].ID}})
	}
	run("1024 moved", full, moves)
}

func BenchmarkDiff(b *testing.B) {
	full := list(MaxEntries)
	reverse := full.Copy()
	reverse.Entries = slices.Clone(full.Entries)
	slices.Reverse(reverse.Entries)
	half := full.Copy()
	half.Entries = slices.Concat(full.Entries[MaxEntries/2:], full.Entries[:MaxEntries/2])
	for _, x := range []struct {
		name string
		to   *Document
	}{{"1 changed", Replay(full, modified(full, 1))}, {"1024 changed", Replay(full, modified(full, MaxChanges))}, {"reverse", reverse}, {"halves swapped", half}} {
		b.Run(x.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				Diff(full, x.to)
			}
		})
		b.Run(x.name+", replayed", func(b *testing.B) {
			changes := Diff(full, x.to)
			b.ReportAllocs()
			for b.Loop() {
				Replay(full, changes)
			}
		})
	}
}

func BenchmarkHash(b *testing.B) {
	d := list(MaxEntries)
	for b.Loop() {
		Hash(d)
	}
}

func BenchmarkParse(b *testing.B) {
	text := list(MaxEntries).AppendJSON(nil, true)
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		if _, err := Parse(text); err != nil {
			b.Fatal(err)
		}
	}
}
