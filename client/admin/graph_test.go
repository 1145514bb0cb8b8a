package admin_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

// Allocations are reread only if their company has changed, and the graph marks what could not be read. The nodes answer as
// those of format 7's release do, which cannot report ranges.
func TestGraphRereadsOnlyChangedCompanies(t *testing.T) {
	var read, count atomic.Uint64
	serves := func(m *message.Message) *message.Message {
		a := m.Answer(message.Done, "")
		if m.Op == message.SPACE {
			a.Data = message.JSON(message.Layout{})
		}
		if m.Op == message.TABLE {
			read.Add(1)
			all := []message.Allocation{}
			for i := range count.Load() {
				all = append(all, message.Allocation{Address: message.HeapBase + message.Addr(4096*(i+1)), Size: 100, State: message.Allocated})
			}
			a.Data = message.JSON(all)
		}
		return a
	}
	h, _ := open(t, fakeNodes{0: serves, 1: serves, 2: serves})
	d, err := h.NewRenderer("")
	if err != nil {
		t.Fatal(err)
	}
	leader := message.NodeID(0)
	state := func(applied uint64) (s client.Picture) {
		for id := range message.CompanyID(2) {
			s.Companies = append(s.Companies, picture.Company{ID: id, State: health.Healthy, Leader: &leader, Applied: applied, Allocations: applied})
		}
		return s
	}
	for _, step := range []struct{ applied, read uint64 }{{1, 1}, {1, 1}, {2, 2}, {2, 2}} {
		count.Store(step.applied)
		dot, err := d.Render(t.Context(), state(step.applied))
		if n := strings.Count(dot, `id="block_`); err != nil || read.Load() != step.read || n != int(step.applied) {
			t.Errorf("%v: read %d times, %d blocks drawn; want %+v", err, read.Load(), n, step)
		}
	}
	d, _ = h.NewRenderer("allocations")
	s := state(3)
	s.Companies[1].State, s.Companies[1].Leader = health.Unavailable, nil
	dot, err := d.Render(t.Context(), s)
	if err != nil || !strings.Contains(dot, "last reported: 3 allocations") || !strings.Contains(dot, "company 1: unavailable") || read.Load() != 2 {
		t.Errorf("%v, read %d times:\n%s", err, read.Load(), dot)
	}
	if _, err := h.Graph(t.Context(), "moon"); message.CodeOf(err) != message.InvalidArgument {
		t.Error(err)
	}
}

// A leader that does not answer delays a live graph only briefly, and its company is then marked as old.
func TestLiveGraphDoesNotWaitForASilentLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var silent atomic.Bool
		serves := func(m *message.Message) *message.Message {
			if silent.Load() {
				return nil
			}
			a := m.Answer(message.Done, "")
			a.Data = []byte(`{"ranges":[]}`)
			return a
		}
		h, _ := open(t, fakeNodes{0: serves, 1: serves, 2: serves})
		d, _ := h.NewLiveRenderer()
		for step, want := range []struct{ silent, old bool }{{false, false}, {true, false}, {true, true}, {true, true}, {false, false}} {
			silent.Store(want.silent)
			s := client.Picture{Companies: []picture.Company{{ID: 1, State: health.Healthy, Leader: new(message.NodeID), Applied: uint64(step)}}}
			begin := time.Now()
			dot, err := d.Render(t.Context(), s)
			if err != nil || time.Since(begin) > time.Second/2 || strings.Contains(dot, "out of date") != want.old {
				t.Errorf("step %d: %v after %s, want %+v:\n%s", step, err, time.Since(begin), want, dot)
			}
			time.Sleep(3 * time.Second)
		}
	})
}
