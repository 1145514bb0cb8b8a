package directory

import (
	"fmt"
	"strings"
	"testing"

	"dmalloc/message"
)

func withSnapshotFormat(nodes int) *State {
	s := planned(nodes)
	s.d.Settings.Version = message.LatestFormat
	s.seal()
	return s
}

// ask applies one change, and returns the code and text of the reply.
func ask(s *State, op message.Op, data any, set func(*message.Message)) (message.Code, string) {
	m := message.New(op)
	if text, ok := data.(string); ok {
		m.Data = []byte(text)
	} else if data != nil {
		m.Data = message.JSON(data)
	}
	if set != nil {
		set(m)
	}
	r := s.Apply(s.Index()+1, &message.Batch{Messages: []*message.Message{m}}).Results[0]
	return r.Code, r.Text
}

func TestSnapshotsAreListed(t *testing.T) {
	s, id := withSnapshotFormat(3), strings.Repeat("0a", 32)
	for range 2 { // a repetition does nothing
		if code, text := ask(s, message.KEEP, message.Snapshot{ID: id, Note: "first"}, nil); code != message.Done {
			t.Fatal(text)
		}
	}
	if len(s.Current().Snapshots) != 1 {
		t.Errorf("%+v", s.Current().Snapshots)
	}
	for _, bad := range []message.Snapshot{{}, {ID: id[1:]}, {ID: strings.ToUpper(id)}, {ID: id, Note: strings.Repeat("x", message.MaxNote+1)}} {
		if code, _ := ask(s, message.KEEP, bad, nil); code != message.InvalidArgument {
			t.Errorf("%+v: %v", bad, code)
		}
	}
	for i := range message.MaxSnapshots {
		code, _ := ask(s, message.KEEP, message.Snapshot{ID: fmt.Sprintf("%064x", i)}, nil)
		if want := i == message.MaxSnapshots-1; (code == message.OutOfMemory) != want {
			t.Fatalf("snapshot %d: %v", i+2, code)
		}
	}
	if code, _ := ask(s, message.FORGET, id, nil); code != message.Done {
		t.Error(code)
	}
	if code, _ := ask(s, message.FORGET, id, nil); code != message.Missing {
		t.Error(code)
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
}

// DIRECTORY11 and DIRECTORY14: a restore restarts all companies, including newly created ones, or none.
func TestRestore(t *testing.T) {
	s, image := withSnapshotFormat(3), strings.Repeat("0b", 32)
	before := s.Current()
	r := message.Restore{Epoch: before.Epoch}
	for i := range 5 {
		r.Companies = append(r.Companies, message.Restored{Company: message.CompanyID(i + 1), Image: image, Founders: []message.NodeID{2, 0}})
	}
	r.Companies[0].Image = "" // begins empty
	for what, bad := range map[string]func(*message.Restore){
		"the epoch":   func(r *message.Restore) { r.Epoch++ },
		"one missing": func(r *message.Restore) { r.Companies = r.Companies[:2] },
		"one twice":   func(r *message.Restore) { r.Companies[1].Company = 1 },
		"no image":    func(r *message.Restore) { r.Companies[4].Image = "x" },
		"nobody":      func(r *message.Restore) { r.Companies[4].Founders = nil },
		"a stranger":  func(r *message.Restore) { r.Companies[4].Founders = []message.NodeID{3} },
		"a node two times": func(r *message.Restore) {
			r.Companies[4].Founders = []message.NodeID{1, 1}
		},
	} {
		x := r
		x.Companies = append([]message.Restored(nil), r.Companies...)
		bad(&x)
		if code, text := ask(s, message.RESTORE, x, nil); code != message.InvalidArgument && code != message.Stale || s.Current() != before {
			t.Errorf("%s: %v %s", what, code, text)
		}
	}
	if code, text := ask(s, message.RESTORE, r, nil); code != message.Done {
		t.Fatal(text)
	}
	d := s.Current()
	if len(d.Companies) != 6 || d.VersionFloor != 1<<message.IndexBits {
		t.Fatalf("%d companies, version floor %d", len(d.Companies), d.VersionFloor)
	}
	for i, c := range d.Companies[1:] {
		if c.Generation != 1 || len(c.Owners) != 2 || c.Owners[0].Node != 2 || c.Owners[0].Replica != c.Founders[0].Replica || c.Image != r.Companies[i].Image || c.Capacity == 0 {
			t.Errorf("%+v", c)
		}
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
	r.Epoch = d.Epoch
	if code, _ := ask(s, message.RESTORE, nil, func(m *message.Message) { m.Value = 1 }); code != message.Done {
		t.Error(code)
	}
	if code, _ := ask(s, message.RESTORE, r, nil); code != message.Stale {
		t.Errorf("a restore that was given up: %v", code)
	}
}

// In format 5, the state stays that of older programs, which ignore the fields that they do not know.
func TestBackupFieldsNeedFormat6(t *testing.T) {
	for _, format := range []int{5, 6} {
		d := &message.Directory{Settings: message.Settings{Version: format}}
		addSnapshot(d, message.JSON(message.Snapshot{ID: strings.Repeat("ab", idBytes), Registers: 3}))
		setSchedule(d, message.JSON(message.Schedule{EveryMS: 1000, Keep: 1, To: "/backups"}))
		if want := format == 6; (d.Snapshots[0].Registers > 0) != want || (d.Schedule.To != "") != want {
			t.Errorf("format %d: %+v, %+v", format, d.Snapshots, d.Schedule)
		}
		for _, path := range []string{"backups", "~/b", "/b\r", "/b ", "\ufeff/b", "/\xff", "/" + strings.Repeat("b", message.MaxBackupPath)} {
			if got := setSchedule(d, message.JSON(message.Schedule{EveryMS: 1000, Keep: 1, To: path})); (got.Code == message.InvalidArgument) != (format == 6) {
				t.Errorf("format %d, path %.20q: %+v", format, path, got)
			}
		}
	}
}

func TestMasterAndSchedule(t *testing.T) {
	s := withSnapshotFormat(3)
	lead := func(n uint64) func(*message.Message) { return func(m *message.Message) { m.Value = n } }
	if code, _ := ask(s, message.MASTER, nil, lead(3)); code != message.NoSuchNode {
		t.Error(code)
	}
	if code, _ := ask(s, message.MASTER, nil, lead(2)); code != message.Done || *s.Current().Master != 2 {
		t.Error(code)
	}
	if code, _ := ask(s, message.MASTER, nil, func(m *message.Message) { m.Size = 1 }); code != message.Done || s.Current().Master != nil {
		t.Error(code)
	}
	for _, bad := range []message.Schedule{{EveryMS: 10, Keep: 1}, {EveryMS: 1000}, {EveryMS: 1000, Keep: 1000}} {
		if code, _ := ask(s, message.SCHEDULE, bad, nil); code != message.InvalidArgument {
			t.Errorf("%+v: %v", bad, code)
		}
	}
	if code, _ := ask(s, message.SCHEDULE, message.Schedule{EveryMS: 1000, Keep: 24}, nil); code != message.Done || s.Current().Schedule.Keep != 24 {
		t.Error(code)
	}
	if code, _ := ask(s, message.SCHEDULE, message.Schedule{}, nil); code != message.Done || s.Current().Schedule != nil {
		t.Error(code)
	}
}
