package directory

import (
	"slices"
	"testing"

	"dmalloc/message"
)

// withTable returns a directory in which table a was created in companies 1 and 2, before company 3 existed.
func withTable(t *testing.T) *State {
	s := planned(3)
	s.d.Settings.Version = message.LatestFormat
	s.seal()
	want(t, apply(t, s, tableMessage(message.TABLEADD, "a", "text", `"int"`)), message.Done)
	s.d.Table("a").Companies = 3
	s.seal()
	return s
}

func slotStep(step uint64, move message.SlotMove, generations uint64) *message.Message {
	m := jsonMessage(message.TABLEMOVE, message.TableMove{Name: "a", ID: "0123456789abcdef", Move: move, Generations: generations})
	m.Value = step
	return m
}

func TestMoveOfSlots(t *testing.T) {
	s := withTable(t)
	for _, bad := range []message.SlotMove{
		{ID: 1, From: 1, To: 3},
		{ID: 1, From: 1, To: 1, Slots: []uint16{0}},
		{ID: 1, From: 1, To: 0, Slots: []uint16{0}},
		{ID: 1, From: 1, To: 4, Slots: []uint16{0}},
		{ID: 1, From: 1, To: 3, Slots: []uint16{128}},
		{ID: 1, From: 3, To: 1, Slots: []uint16{256}},
		{ID: 1, From: 1, To: 3, Slots: []uint16{2, 1}},
	} {
		want(t, apply(t, s, slotStep(message.MoveBegin, bad, 0)), message.InvalidArgument)
	}
	before := *s.Current().Table("a")
	move := message.SlotMove{ID: 1, From: 1, To: 3, Slots: []uint16{0, 127}}
	want(t, apply(t, s, slotStep(message.MoveBegin, move, 0)), message.Done)
	want(t, apply(t, s, slotStep(message.MoveBegin, message.SlotMove{ID: 2, From: 2, To: 3, Slots: []uint16{128}}, 0)), message.Stale)
	want(t, apply(t, s, tableMessage(message.TABLEADD, "a", "text", `"int"`)), message.Done)
	if x := s.Current().Table("a"); x.Reach() != 4 || x.SlotOwner(0) != 1 || !x.Move.Equal(&move) {
		t.Fatalf("during the move: %+v", x)
	}
	want(t, apply(t, s, slotStep(message.MoveEnd, move, 1)), message.Stale)
	want(t, apply(t, s, slotStep(message.MoveEnd, move, 0)), message.Done)
	want(t, apply(t, s, slotStep(message.MoveBegin, move, 0)), message.Stale)

	back := message.SlotMove{ID: 2, From: 3, To: 2, Slots: []uint16{0}}
	want(t, apply(t, s, slotStep(message.MoveBegin, back, 0)), message.Done)
	want(t, apply(t, s, slotStep(message.MoveCancel, back, 0)), message.Done)
	want(t, apply(t, s, slotStep(message.MoveEnd, back, 0)), message.Stale)
	back.Cancelled = true
	want(t, apply(t, s, slotStep(message.MoveEnd, back, 0)), message.Done)
	x := s.Current().Table("a")
	if !slices.Equal(x.SlotsOf(3), []int{0, 127}) || len(x.SlotsOf(1)) != 126 || x.Move != nil {
		t.Fatalf("after the moves: %+v", x)
	}

	// DIRECTORY21
	want(t, apply(t, s, jsonMessage(message.TABLEDROP, before)), message.Stale)
	want(t, apply(t, s, jsonMessage(message.TABLEDROP, x)), message.Done)
}

func TestUpgradeMarksLegacyTables(t *testing.T) {
	s := withTable(t)
	s.d.Settings.Version = 5
	s.seal()
	begin := slotStep(message.MoveBegin, message.SlotMove{ID: 1, From: 1, To: 3, Slots: []uint16{0}}, 0)
	want(t, apply(t, s, begin), message.Unsupported)
	want(t, apply(t, s, valueMessage(message.UPGRADE, 6)), message.Done)
	legacy := s.Current().Table("a").Legacy
	want(t, apply(t, s, begin), message.Done)
	if !legacy || s.Current().Table("a").Legacy {
		t.Error("a table must be legacy from the upgrade to its first move")
	}
}

// A key that moved may have a version of any company's generation, so a restore begins above all of them.
func TestRestoreOfMovedTables(t *testing.T) {
	s := withTable(t)
	s.d.Companies[1].Generation = 5
	s.seal()
	want(t, apply(t, s, slotStep(message.MoveBegin, message.SlotMove{ID: 1, From: 1, To: 3, Slots: []uint16{0}}, 0)), message.Done)
	restoring := func(table message.Table) *message.Message {
		r := message.Restore{Epoch: s.Current().Epoch, Tables: []message.Table{table}}
		for id := range message.CompanyID(3) {
			r.Companies = append(r.Companies, message.Restored{Company: id + 1, Founders: []message.NodeID{0}})
		}
		m := jsonMessage(message.RESTORE, r)
		m.Size = message.KnowsSlots
		return m
	}
	good := *s.Current().Table("a")
	for _, damage := range []func(*message.Table){
		func(x *message.Table) { x.Span = 9 },
		func(x *message.Table) { x.Slots = []byte{1} },
		func(x *message.Table) { x.Move = &message.SlotMove{ID: 1, From: 7, To: 3, Slots: []uint16{0}} },
	} {
		bad := good
		damage(&bad)
		want(t, apply(t, s, restoring(bad)), message.InvalidArgument)
	}
	want(t, apply(t, s, restoring(good)), message.Done)
	for _, c := range s.Current().Companies[1:] {
		if c.Generation != 6 {
			t.Errorf("company %s begins in generation %d, want 6", c.ID, c.Generation)
		}
	}
	if !s.Current().Table("a").SamePlacement(&good) {
		t.Error("the restore has lost the move")
	}
}

// Two leaders plan moves of different tables into the same free space.
func TestMovesPlannedAtTheSameTime(t *testing.T) {
	s := withTable(t)
	want(t, apply(t, s, tableMessage(message.TABLEADD, "b", "text", `"int"`)), message.Done)
	begin := func(name string, after uint64) *message.Message {
		move := message.SlotMove{ID: 1, From: 1, To: 3, Slots: []uint16{0}}
		m := jsonMessage(message.TABLEMOVE, message.TableMove{Name: name, ID: s.Current().Table(name).ID, Move: move, After: &after})
		m.Value = message.MoveBegin
		return m
	}
	want(t, apply(t, s, begin("a", 0)), message.Done)
	want(t, apply(t, s, begin("b", 0)), message.Stale)
	want(t, apply(t, s, begin("b", 1)), message.Done)
}
