package directory

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func entryStep(step uint64, n message.Name) *message.Message {
	m := jsonMessage(message.NAME, n)
	m.Value = step
	return m
}

func reportStep(step, generation uint64, r message.NameReport) *message.Message {
	m := jsonMessage(message.NAME, r)
	m.Value, m.Length = step, generation
	return m
}

// nthName returns entry number i of company 1.
func nthName(i int) message.Name {
	return message.Name{Name: fmt.Sprint("n", i), Address: somewhere + message.Addr(i)*16, Tag: uint64(i + 1)}
}

// withIndex returns a directory of the latest format with the first count entries.
func withIndex(count int) *State {
	s := planned(3)
	s.d.Settings.Version = message.LatestFormat
	for i := range count {
		if s.names.put(nthName(i)); i == message.MaxListedNames-1 || i == count-1 || i%4096 == 0 {
			s.publish()
		}
	}
	s.seal()
	return s
}

// applyOnly is apply for a message that may succeed without a change of the directory value.
func applyOnly(s *State, m *message.Message) company.Result {
	return s.Apply(s.index+1, &message.Batch{Messages: []*message.Message{m}}).Results[0]
}

// indexed reads the whole index in pages, as a client does.
func indexed(t *testing.T, s *State) (all []message.Name) {
	t.Helper()
	for m := message.New(message.NAMES); ; m.Data = []byte(all[len(all)-1].Name + "-") {
		m.Value = 500
		a := s.Read(m)
		page, err := message.ParseNames(a.Data)
		if a.Status != message.Done || err != nil {
			t.Fatal(a.Text, err)
		}
		if all = append(all, page...); len(page) < 500 {
			return all
		}
	}
}

func saved(t *testing.T, s *State) []byte {
	t.Helper()
	var b bytes.Buffer
	if n, err := s.Snapshot().WriteTo(&b); err != nil || n != int64(b.Len()) {
		t.Fatal(n, err)
	}
	return b.Bytes()
}

// DIRECTORY22, against a map, while the number of names crosses the size of the list in both directions.
func TestIndexAgreesWithAMap(t *testing.T) {
	slow.Sequential(t)
	const pool = message.MaxListedNames + 6
	s, model, random := withIndex(pool-6), map[string]message.Name{}, rand.New(rand.NewPCG(1, 2))
	for i := range pool - 6 {
		model[nthName(i).Name] = nthName(i)
	}
	crossings := 0
	for range 300 {
		n, before := nthName(pool-1-random.IntN(12)), s.Current()
		if random.IntN(2) == 0 {
			want(t, applyOnly(s, entryStep(message.NameClaim, n)), message.Done)
			model[n.Name] = n
		} else {
			want(t, applyOnly(s, entryStep(message.NamePurge, n)), message.Done)
			delete(model, n.Name)
		}
		again, err := Load(bytes.NewReader(saved(t, s)))
		if err != nil {
			t.Fatal(err)
		}
		s = again
		all, d := slices.SortedFunc(maps.Values(model), func(a, b message.Name) int { return strings.Compare(a.Name, b.Name) }), s.Current()
		listed := all
		if len(all) > message.MaxListedNames {
			listed = slices.DeleteFunc(slices.Clone(before.Names), func(n message.Name) bool { return model[n.Name] != n })
		}
		if !slices.Equal(indexed(t, s), all) || !slices.Equal(d.Names, listed) || d.MoreNames != (len(all) > len(listed)) {
			t.Fatalf("of %d names, the index has %d and the list %d, and MoreNames is %v", len(all), len(indexed(t, s)), len(d.Names), d.MoreNames)
		}
		if changed := !slices.Equal(d.Names, before.Names) || d.MoreNames != before.MoreNames; changed != (d.Epoch != before.Epoch) {
			t.Fatalf("the epoch went from %d to %d, but a change of the value is %v", before.Epoch, d.Epoch, changed)
		}
		if d.MoreNames != before.MoreNames {
			crossings++
		}
	}
	if crossings < 4 {
		t.Errorf("the limit of the list was crossed only %d times", crossings)
	}
}

// Beyond the list, a change of a name neither copies the directory value nor stores an answer.
func TestNameChangesLeaveTheValueAlone(t *testing.T) {
	s := withIndex(10 * message.MaxListedNames)
	before, n := s.Current(), nthName(1<<19)
	for i, change := range []uint64{message.NameClaim, message.NamePurge} {
		m := entryStep(change, n)
		m.Client, m.Seq = message.ClientID{1}, uint64(i+1)
		want(t, applyOnly(s, m), message.Done)
	}
	if s.Current() != before || len(before.Names) != message.MaxListedNames || len(s.dedup.Answers) != 0 {
		t.Errorf("the epoch went from %d to %d, with %d listed names and %d stored answers", before.Epoch, s.Current().Epoch, len(before.Names), len(s.dedup.Answers))
	}
}

func TestAllNamesInUse(t *testing.T) {
	slow.Sequential(t)
	s, more := withIndex(message.MaxNames-1), nthName(message.MaxNames)
	want(t, applyOnly(s, entryStep(message.NameClaim, nthName(message.MaxNames-1))), message.Done)
	if r := want(t, applyOnly(s, entryStep(message.NameClaim, more)), message.OutOfMemory); !strings.Contains(r.Text, fmt.Sprint(message.MaxNames, " names")) {
		t.Errorf("the refusal does not name the limit: %s", r.Text)
	}
	want(t, applyOnly(s, entryStep(message.NamePurge, nthName(5000))), message.Done)
	want(t, applyOnly(s, entryStep(message.NameClaim, more)), message.Done)
}

// DIRECTORY23.
func TestLateClaimIsRefused(t *testing.T) {
	s, ended, pending := withIndex(1), nthName(0), nthName(1)
	sync := func(index uint64, pendingTags ...uint64) {
		fence := message.TagFence{Index: index, Last: pending.Tag, Pending: pendingTags}
		want(t, applyOnly(s, reportStep(message.NameSync, 0, message.NameReport{Company: 1, Names: []message.Name{ended}, Fence: fence})), message.Done)
	}
	sync(9, pending.Tag)
	sync(8, ended.Tag, pending.Tag) // from an earlier leader
	s, err := Load(bytes.NewReader(saved(t, s)))
	if err != nil {
		t.Fatal(err)
	}
	want(t, applyOnly(s, entryStep(message.NameClaim, ended)), message.Stale)
	want(t, applyOnly(s, entryStep(message.NameClaim, pending)), message.Done)
	want(t, applyOnly(s, entryStep(message.NameClaim, nthName(2))), message.Done)
	if got := indexed(t, s); !slices.Equal(got, []message.Name{pending, nthName(2)}) {
		t.Errorf("the index has %v", got)
	}
}

func TestRecoveredCompanyIsIndexedAgain(t *testing.T) {
	s, other := withIndex(2), message.Name{Name: "moved", Address: message.CompanyID(2).Base() + 0x1000, Tag: 1}
	want(t, applyOnly(s, entryStep(message.NameClaim, other)), message.Done)
	owner := s.d.Companies[1].Owners[0]
	generation := want(t, applyOnly(s, jsonMessage(message.RECOVER, message.Move{Company: 1, Node: owner.Node, From: owner.Replica, Epoch: s.d.Epoch})), message.Done).Value
	if got := indexed(t, s); !slices.Equal(got, []message.Name{other}) || !slices.Equal(s.d.Names, got) || !s.d.Reindexing() {
		t.Fatalf("after the recovery, the index has %v and the list %v", got, s.d.Names)
	}
	rival := message.Name{Name: "n0", Address: other.Address + 64, Tag: 2}
	want(t, applyOnly(s, entryStep(message.NameClaim, rival)), message.Busy)
	want(t, applyOnly(s, entryStep(message.NameSelect, message.Name{Name: "n0"})), message.Busy)
	want(t, applyOnly(s, reportStep(message.NameSync, generation, message.NameReport{Company: 1})), message.Busy)

	duplicate := message.Name{Name: "moved", Address: somewhere + 4096, Tag: 9}
	report := message.NameReport{Company: 1, Names: []message.Name{nthName(0), duplicate}, Complete: true}
	want(t, applyOnly(s, reportStep(message.NameLoad, 0, report)), message.Stale)
	if r := want(t, applyOnly(s, reportStep(message.NameLoad, generation, report)), message.Done); !bytes.Equal(r.Data, message.AppendName(nil, duplicate)) {
		t.Errorf("the duplicates are %q", r.Data)
	}
	want(t, applyOnly(s, entryStep(message.NameClaim, rival)), message.Taken)
	report.Names = []message.Name{nthName(1)}
	want(t, applyOnly(s, reportStep(message.NameLoad, generation, report)), message.Done) // too late
	if got := indexed(t, s); !slices.Equal(got, []message.Name{other, nthName(0)}) || !slices.Equal(s.d.Names, got) {
		t.Errorf("after the load, the index has %v and the list %v", got, s.d.Names)
	}
}

func TestDamagedIndexIsRefused(t *testing.T) {
	whole := saved(t, withIndex(2*message.MaxNameBatch))
	if s, err := Load(bytes.NewReader(whole)); err != nil || !bytes.Equal(saved(t, s), whole) {
		t.Fatalf("the snapshot is not written as it was read: %v", err)
	}
	for _, back := range []int{1, 8, 9, 5000} {
		flipped := bytes.Clone(whole)
		flipped[len(whole)-back] ^= 1
		for _, b := range [][]byte{flipped, whole[:len(whole)-back]} {
			if _, err := Load(bytes.NewReader(b)); message.CodeOf(err) != message.Corrupt {
				t.Errorf("damage %d bytes before the end: %v", back, err)
			}
		}
	}
}

// DIRECTORY22: up to format 9, a client that knows only the listed names can record neither a snapshot nor the undo snapshot of a restore.
func TestOlderClientsCannotDropNames(t *testing.T) {
	d := withIndex(message.MaxListedNames + 1).Current()
	d.Settings.Version = 9
	for _, op := range []message.Op{message.KEEP, message.RESTORE} {
		if r := dropsNames(d, &message.Message{Op: op}); r.Code != message.Unsupported {
			t.Errorf("%s of an older client: %s", op, r.Code)
		}
		if r := dropsNames(d, &message.Message{Op: op, Size: message.KnowsIndex}); r.Code != message.Done {
			t.Errorf("%s of a current client: %s", op, r.Text)
		}
	}
}
