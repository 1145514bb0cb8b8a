package directory

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func setNameMessage(name string, a message.Addr) *message.Message {
	return jsonMessage(message.NAME, message.Name{Name: name, Address: a, Tag: 1})
}

func removeNameMessage(name string, a message.Addr) *message.Message {
	m := setNameMessage(name, a)
	m.Value = 1
	return m
}

const somewhere = message.HeapBase + 0x1000

// DIRECTORY13: a cluster with an older format has no names until it is upgraded, and the upgraded state survives a snapshot.
func TestUpgrade(t *testing.T) {
	s := planned(3)
	s.d.Settings.Version = 4
	s.seal()
	want(t, apply(t, s, setNameMessage("config", somewhere)), message.Unsupported)
	want(t, apply(t, s, valueMessage(message.UPGRADE, 9)), message.Done)
	want(t, apply(t, s, valueMessage(message.UPGRADE, message.LatestFormat+1)), message.Unsupported)
	if r := want(t, apply(t, s, valueMessage(message.UPGRADE, message.LatestFormat)), message.Done); r.Value != message.LatestFormat {
		t.Errorf("raised to %d", r.Value)
	}
	want(t, apply(t, s, valueMessage(message.UPGRADE, 3)), message.Done)
	if f := s.Current().Format(); f != message.LatestFormat || s.Current().Settings.Version != 4 {
		t.Errorf("format %d, made with %d", f, s.Current().Settings.Version)
	}
	want(t, apply(t, s, entryStep(message.NameClaim, message.Name{Name: "config", Address: somewhere, Tag: 1})), message.Done)
	var b bytes.Buffer
	if _, err := s.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	again, err := Load(&b)
	if err != nil {
		t.Fatal(err)
	}
	if a, ok := again.Current().Named("config"); !ok || a != somewhere || again.Current().Format() != message.LatestFormat {
		t.Errorf("a snapshot has %s, %v", a, ok)
	}
}

func TestNamesInFormat5(t *testing.T) {
	slow.Skip(t)
	s := planned(3)
	s.d.Settings.Version = 5
	s.seal()
	for _, step := range []struct {
		m    *message.Message
		want message.Code
	}{
		{setNameMessage("config", somewhere), message.Done},
		{setNameMessage("config", somewhere), message.Done}, // the same request again
		{setNameMessage("config", somewhere+64), message.Taken},
		{setNameMessage("other", somewhere), message.Taken},
		{setNameMessage("net", somewhere+64), message.InvalidArgument},
		{setNameMessage("4k", somewhere+64), message.InvalidArgument},
		{setNameMessage("0x10", somewhere+64), message.InvalidArgument},
		{setNameMessage("a/b", somewhere+64), message.InvalidArgument},
		{setNameMessage("low", 0), message.InvalidArgument},
		{removeNameMessage("config", somewhere+64), message.NotAllocated}, // the name now refers to another address
		{removeNameMessage("config", somewhere), message.Done},
		{removeNameMessage("config", 0), message.NotAllocated},
		{setNameMessage("config", somewhere+64), message.Done},
		{removeNameMessage("config", 0), message.Done},
	} {
		if r := apply(t, s, step.m); r.Code != step.want {
			t.Errorf("%s: %v %s, want %v", step.m.Data, r.Code, r.Text, step.want)
		}
	}
	for i := range message.MaxListedNames {
		want(t, apply(t, s, setNameMessage(fmt.Sprint("n", i), somewhere+message.Addr(i)*16)), message.Done)
	}
	want(t, apply(t, s, setNameMessage("more", somewhere+1<<20)), message.OutOfMemory)

	want(t, apply(t, s, valueMessage(message.UPGRADE, 9)), message.Done)
	want(t, apply(t, s, entryStep(message.NameClaim, message.Name{Name: "more", Address: somewhere + 1<<20, Tag: 1})), message.Done)
	if got := indexed(t, s); len(got) != message.MaxListedNames+1 {
		t.Errorf("after the upgrade, the index has %d names", len(got))
	}
}

func TestTaggedNames(t *testing.T) {
	s := planned(3)
	s.d.Settings.Version = 5
	s.seal()
	step := func(step, tag, generation uint64, code message.Code, tags ...uint64) {
		t.Helper()
		m := jsonMessage(message.NAME, message.Name{Name: "config", Address: somewhere, Tag: tag})
		m.Value, m.Length = step, generation
		want(t, applyOnly(s, m), code)
		if got := s.Current().Names; !slices.EqualFunc(got, tags, func(n message.Name, tag uint64) bool { return n.Tag == tag }) {
			t.Fatalf("the entries are %v, want the tags %v", got, tags)
		}
	}
	step(message.NamePurge, 7, 3, message.Done, 0) // format 5 treats every step but removal as NameSet, and stores no tag
	want(t, apply(t, s, valueMessage(message.UPGRADE, 9)), message.Done)
	step(message.NameAdopt, 7, 1, message.Stale, 0)
	step(message.NameAdopt, 7, 0, message.Done, 7)
	step(message.NameAdopt, 7, 0, message.Done, 7)
	step(message.NameAdopt, 8, 0, message.NotAllocated, 7)
	step(message.NameClaim, 8, 0, message.Taken, 7)
	step(message.NameRemove, 0, 0, message.Busy, 7) // from a leader that has not seen the upgrade
	step(message.NamePurge, 0, 0, message.Done, 7)
	step(message.NamePurge, 7, 1, message.Stale, 7)
	step(message.NamePurge, 7, 0, message.Done)
	step(message.NameAdopt, 7, 0, message.NotAllocated)
	step(message.NameSet, 0, 0, message.Busy)
	step(message.NameClaim, 8, 1, message.Stale)
	step(message.NameLoad+1, 8, 0, message.InvalidArgument)
	step(message.NameClaim, 8, 0, message.Done, 8)
	step(message.NameClaim, 8, 0, message.Done, 8)
}

// DIRECTORY12 in format 5, against two maps.
func TestNamesAgreeWithMaps(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		s := planned(3)
		s.d.Settings.Version = 5
		s.seal()
		of, at := map[string]message.Addr{}, map[message.Addr]string{}
		for range rapid.IntRange(1, 40).Draw(r, "steps") {
			name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(r, "name")
			a := somewhere + message.Addr(rapid.IntRange(0, 2).Draw(r, "address"))*16
			if rapid.Bool().Draw(r, "away") {
				if done := apply(t, s, removeNameMessage(name, a)).Code == message.Done; done != (of[name] == a) {
					r.Fatalf("unname %s %s: %v", name, a, done)
				} else if done {
					delete(of, name)
					delete(at, a)
				}
				continue
			}
			free := of[name] == 0 && at[a] == "" || of[name] == a
			if done := apply(t, s, setNameMessage(name, a)).Code == message.Done; done != free {
				r.Fatalf("name %s %s: %v, with %v", name, a, done, of)
			} else if done {
				of[name], at[a] = a, name
			}
		}
		names := s.Current().Names
		if len(names) != len(of) || !slices.IsSortedFunc(names, func(a, b message.Name) int { return bytes.Compare([]byte(a.Name), []byte(b.Name)) }) {
			r.Fatalf("%v, want %v", names, of)
		}
		for _, n := range names {
			if of[n.Name] != n.Address || s.Current().NameOf(n.Address) != n.Name {
				r.Fatalf("%v, want %v", names, of)
			}
		}
	})
}
