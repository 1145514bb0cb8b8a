package admin_test

import (
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

// Allocations are reread only if their company has changed, and the graph marks what could not be read.
func TestGraphRereadsOnlyChangedCompanies(t *testing.T) {
	var read, count atomic.Uint64
	serves := func(m *message.Message) *message.Message {
		a := m.Answer(message.Done, "")
		if m.Op == message.SPACE {
			read.Add(1)
			heap := heapmap.Map{Allocations: count.Load()}
			for i := range count.Load() {
				heap.Ranges = append(heap.Ranges, heapmap.Range{
					Address:  message.HeapBase + message.Addr(4096*(i+1)),
					Length:   4096,
					State:    message.Allocated,
					Contents: heapmap.Contents{Blocks: 1, BlockBytes: 100},
				})
			}
			a.Data = message.JSON(heap)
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

// A live graph marks only the change that it saw last. At first it cannot know the order.
func TestLiveGraphMarksTheLatestChange(t *testing.T) {
	var changes [3]atomic.Uint64
	serves := func(m *message.Message) *message.Message {
		a, at := m.Answer(message.Done, ""), m.Company.Base()+4096
		a.Data = message.JSON(heapmap.Map{Ranges: []heapmap.Range{{Address: at, Length: 16, State: message.Allocated}},
			Last: heapmap.Change{Operation: "write", Address: at, Index: changes[m.Company].Load()}})
		return a
	}
	h, _ := open(t, fakeNodes{0: serves, 1: serves, 2: serves})
	d, _ := h.NewRenderer("")
	for step, want := range []string{"01", "1", "0"} {
		changes[1+step%2].Add(1)
		var s client.Picture
		for _, id := range []message.CompanyID{1, 2} {
			s.Companies = append(s.Companies, picture.Company{ID: id, Leader: new(message.NodeID), Applied: changes[id].Load()})
		}
		dot, err := d.Render(t.Context(), s)
		marked := ""
		for _, found := range regexp.MustCompile(`id="block_0x50(.).*penwidth`).FindAllStringSubmatch(dot, -1) {
			marked += found[1]
		}
		if err != nil || marked != want {
			t.Errorf("step %d: %v; the marked windows are %q, want %q", step, err, marked, want)
		}
	}
}
