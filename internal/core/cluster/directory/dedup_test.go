package directory

import (
	"bytes"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func stateOfFormat(format int) *State {
	d := sample()
	d.Settings.Version = format
	d.Jobs = []message.Job{{Name: "sort"}}
	return New(d)
}

func numbered(op message.Op, seq uint64, data string) *message.Message {
	m := message.New(op)
	m.Client, m.Seq, m.Low, m.Data = message.ClientID{1}, seq, 1, []byte(data)
	return m
}

func recordStep(seq, step uint64, data string) *message.Message {
	m := numbered(message.RECORD, seq, data)
	m.Value = step
	return m
}

func send(s *State, m *message.Message) *message.Message {
	return s.Apply(s.index+1, &message.Batch{Messages: []*message.Message{m}}).Results[0].Answer(m)
}

func elapse(s *State, d time.Duration) {
	for ; d > 0; d -= time.Second {
		s.Apply(s.index+1, &message.Batch{Elapsed: 1000})
	}
}

func snapshotBytes(t *testing.T, s *Snapshot) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// DIRECTORY19: a duplicate gets the first answer and changes nothing, also on an owner that started from a snapshot.
func TestDuplicateGetsTheFirstAnswer(t *testing.T) {
	s := stateOfFormat(6)
	drop, refused := numbered(message.JOBDROP, 1, "sort"), numbered(message.JOBDROP, 2, "sort")
	first, second := send(s, drop), send(s, refused)
	if first.Status != message.Done || second.Status != message.NoSuchJob {
		t.Fatalf("two removals answered %v and %v", first, second)
	}
	s.d = s.d.Clone()
	s.d.Jobs = []message.Job{{Name: "sort"}}
	s.seal()
	elapse(s, message.ClientExpiry)
	loaded, err := Load(bytes.NewReader(snapshotBytes(t, s.Snapshot())))
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []*State{s, loaded} {
		before := s.Current()
		if a, b := send(s, drop), send(s, refused); !a.Equal(first) || !b.Equal(second) || s.Current() != before {
			t.Errorf("the duplicates answered %v and %v, and the jobs are %v", a, b, s.Current().Jobs)
		}
		elapse(s, time.Second)
		if a := send(s, refused); a.Status != message.Done {
			t.Errorf("after the window the request answered %v; want it applied", a)
		}
	}
	if !bytes.Equal(snapshotBytes(t, s.Snapshot()), snapshotBytes(t, loaded.Snapshot())) {
		t.Error("the owner that started from a snapshot has another state")
	}
}

func TestFormat5DoesNotDeduplicate(t *testing.T) {
	s := stateOfFormat(5)
	drop := numbered(message.JOBDROP, 1, "sort")
	send(s, drop)
	elapse(s, time.Second)
	if a, b := send(s, drop), send(s, recordStep(2, message.RecordResult, "x")); a.Status != message.NoSuchJob || b.Status != message.Unsupported {
		t.Errorf("a duplicate answered %v, and RECORD %v", a, b)
	}
	if b := snapshotBytes(t, s.Snapshot()); !bytes.Equal(b[16:len(b)-4], message.JSON(s.d)) {
		t.Errorf("the snapshot has more than the directory: %s", b)
	}
}

func TestRecord(t *testing.T) {
	s := stateOfFormat(6)
	before := s.Current()
	if a := send(s, recordStep(1, message.RecordQuery, "")); a.Status != message.Done || a.Length != 1 {
		t.Errorf("a query for an unknown request answered %v", a)
	}
	for _, m := range []*message.Message{recordStep(1, message.RecordResult, "first"), recordStep(1, message.RecordResult, "second"), recordStep(1, message.RecordQuery, "")} {
		if a := send(s, m); string(a.Data) != "first" || a.Length != 0 {
			t.Errorf("step %d answered %q; the first result must win", m.Value, a.Data)
		}
	}
	refusal := recordStep(2, message.RecordRefusal, "no")
	refusal.Size = uint64(message.Missing)
	send(s, refusal)
	if a := send(s, numbered(message.JOBDROP, 2, "sort")); a.Status != message.Missing || a.Text != "no" {
		t.Errorf("a change after its recorded refusal answered %v", a)
	}
	refusal.Seq, refusal.Size = 3, 250
	if a := send(s, refusal); a.Status != message.InvalidArgument {
		t.Errorf("a refusal with an unknown code answered %v", a)
	}
	if s.Current() != before {
		t.Error("DIRECTORY1: RECORD changed the directory")
	}
	drop := numbered(message.JOBDROP, 4, "sort")
	drop.Token = 7
	send(s, drop)
	if a := send(s, recordStep(4, message.RecordQuery, "")); a.Token != 7 || string(a.Data) != "sort" {
		t.Errorf("a query does not tell which request was applied: %v", a)
	}
}

func TestStaleIsNotRemembered(t *testing.T) {
	s := stateOfFormat(6)
	if a := send(s, numbered(message.RESTORE, 1, `{"epoch":99}`)); a.Status != message.Stale {
		t.Fatal(a)
	}
	if a := send(s, recordStep(1, message.RecordQuery, "")); a.Length != 1 {
		t.Errorf("a request that must be planned again was remembered: %v", a)
	}
}

func TestAnswersAreBounded(t *testing.T) {
	slow.Skip(t)
	for _, c := range []struct{ size, fit int }{{1, maxReplies}, {message.MaxData, maxReplyBytes / message.MaxData}} {
		s, data := stateOfFormat(6), string(make([]byte, c.size))
		for seq := range uint64(c.fit) {
			send(s, recordStep(seq+1, message.RecordResult, data))
		}
		full := s.Snapshot()
		send(s, recordStep(uint64(c.fit)+1, message.RecordResult, data))
		if a, b := send(s, recordStep(1, message.RecordQuery, "")), send(s, recordStep(2, message.RecordQuery, "")); a.Length != 1 || b.Length != 0 {
			t.Errorf("with answers of %d bytes, exactly the oldest must be evicted", c.size)
		}
		loaded, err := Load(bytes.NewReader(snapshotBytes(t, full)))
		if err != nil {
			t.Fatal(err)
		}
		if a := send(loaded, recordStep(1, message.RecordQuery, "")); len(a.Data) != c.size {
			t.Error("an eviction changed a snapshot that was taken before it")
		}
	}
}

// A stored lookup ends with the generation of its own company, also on an owner that started from a snapshot.
func TestStoredLookupEndsWithItsGeneration(t *testing.T) {
	s := stateOfFormat(6)
	second := s.d.Clone().Companies[1]
	second.ID, second.Base, second.Limit = 2, message.CompanyID(2).Base(), message.CompanyID(2).Limit()
	s.d.Companies = append(s.d.Companies, second)
	s.seal()
	lookup := func(seq, company, generation uint64) *message.Message {
		m := recordStep(seq, message.RecordLookup, "found")
		m.Size, m.Length = company, generation
		return m
	}
	send(s, lookup(1, 1, 0))
	send(s, lookup(2, 2, 0))
	send(s, recordStep(3, message.RecordResult, "found"))
	owner := s.d.Company(1).Owners[0]
	if a := send(s, numbered(message.RECOVER, 4, string(message.JSON(message.Move{Company: 1, Epoch: s.d.Epoch, Node: owner.Node, From: owner.Replica})))); a.Status != message.Done {
		t.Fatal(a)
	}
	s, err := Load(bytes.NewReader(snapshotBytes(t, s.Snapshot())))
	if err != nil {
		t.Fatal(err)
	}
	for i, row := range []struct {
		m    *message.Message
		want message.Code
	}{
		{lookup(1, 1, 1), message.TooOld},
		{recordStep(1, message.RecordQuery, ""), message.TooOld},
		{lookup(2, 2, 0), message.Done},
		{recordStep(3, message.RecordQuery, ""), message.Done},
		{lookup(5, 1, 0), message.TooOld}, // made before the recovery, and delivered after it
		{lookup(6, 1, 1), message.Done},
		{lookup(7, 1<<32+1, 0), message.InvalidArgument},
	} {
		if a := send(s, row.m); a.Status != row.want || (string(a.Data) == "found") != (row.want == message.Done) {
			t.Errorf("row %d: %v, want %s", i, a, row.want)
		}
	}
}
