package snapshots

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/message"
)

// oneCompany returns a snapshot of company 1.
func oneCompany(t *testing.T) *past.Heap {
	t.Helper()
	memStore := image.NewMemStore()
	part := image.Piece{Kind: image.Bytes, Body: []byte("company 1")}
	p := past.Piece(message.SnapshotRecord{Version: message.SnapshotVersion, Companies: []message.CompanyID{1}}, []image.Name{part.Name()})
	for _, x := range []image.Piece{part, p} {
		if err := memStore.Put(x.Name(), x); err != nil {
			t.Fatal(err)
		}
	}
	heap, err := past.Open(memStore, p.Name())
	if err != nil {
		t.Fatal(err)
	}
	return heap
}

// A restore waits only for owners that may still fetch their part. A dead owner, or a node that is not an owner of the company,
// never fetches it.
func TestChooseFounders(t *testing.T) {
	d := ring.Plan(message.Settings{Cluster: "00000000000000aa", Nodes: 5, Replicas: 3, Companies: 1, Memory: 1 << 30}, make([]string, 5))
	owners, all := d.Company(1).OwnerNodes(), []message.NodeID{0, 1, 2, 3, 4}
	heap := oneCompany(t)
	has := &message.Copy{ID: heap.ID.String(), Companies: []message.CompanyID{1}}
	for _, c := range []struct {
		name          string
		alive, having []message.NodeID
		founders      int
		waits         bool
	}{
		{"all is well", all, owners, 3, false},
		{"an owner is dead", slices.DeleteFunc(slices.Clone(all), func(n message.NodeID) bool { return n == owners[0] }), owners[1:], 2, false},
		{"an owner is back and has not fetched it", all, owners[1:], 2, true},
		{"another node could take its place", all, slices.DeleteFunc(slices.Clone(all), func(n message.NodeID) bool { return n == owners[0] }), 3, true},
		{"nobody has it yet", all, nil, 0, true},
	} {
		inventory := make([]*message.Copy, len(d.Nodes))
		for _, n := range c.alive {
			inventory[n] = &message.Copy{}
			if slices.Contains(c.having, n) {
				inventory[n] = has
			}
		}
		got, awaited, err := chooseFounders(d, heap, inventory)
		if (err != nil) != (c.founders == 0) || (len(awaited) > 0) != c.waits || err == nil && len(got[0].Founders) != c.founders {
			t.Errorf("%s: %+v, waits for %v, %v", c.name, got, awaited, err)
		}
	}
}

// The hold has its own time limit, so its timeout must not advise the caller to allow more time.
func TestFreezeTimeoutDoesNotAdviseMoreTime(t *testing.T) {
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	timeout := rpc.Expired(expired, "waiting for company 1", "the outcome is unknown")

	err := explainFreezeTimeout(t.Context(), timeout, 0)
	if text := err.Error(); message.CodeOf(err) != message.Timeout || strings.Contains(text, rpc.AllowMoreTime) ||
		!strings.Contains(text, "fixed limit of 5s: timed out while waiting for company 1; nothing was changed") {
		t.Errorf("the hold timed out: %v", err)
	}
	if err := explainFreezeTimeout(expired, timeout, 0); !errors.Is(err, timeout) || !strings.Contains(err.Error(), rpc.AllowMoreTime) {
		t.Errorf("the caller timed out: %v", err)
	}
	if err := explainFreezeTimeout(t.Context(), nil, 0); err != nil {
		t.Errorf("no error: %v", err)
	}
}

// manySnapshots is a cluster whose nodes cannot list all their snapshots in time.
type manySnapshots struct{}

func (manySnapshots) answer(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
	if len(m.Data) == 0 {
		return nil, context.DeadlineExceeded
	}
	a := m.Answer(message.Done, "")
	a.Data = message.JSON(message.Copy{ID: string(m.Data)})
	return a, nil
}

func TestRestoreDoesNotListAllSnapshots(t *testing.T) {
	d := ring.Plan(message.Settings{Cluster: "00000000000000aa", Nodes: 3, Replicas: 3, Companies: 1, Memory: 1 << 30}, make([]string, 3))
	plan, err := clientOf(manySnapshots{}).planRestore(t.Context(), d, &past.Heap{})
	if err != nil || len(plan.Companies[0].Founders) != 3 {
		t.Errorf("got %+v, %v; want three founders", plan.Companies, err)
	}
}

// fetchingOwner is a cluster whose node 0 has the snapshot of company 1 only after a while.
type fetchingOwner struct {
	done     time.Time
	advances bool
}

func (f fetchingOwner) answer(_ context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	c, a := message.Copy{Companies: []message.CompanyID{1}, Work: new(uint64)}, m.Answer(message.Done, "")
	if left := time.Until(f.done); n == 0 && left > 0 {
		if c.Companies = nil; f.advances {
			*c.Work = uint64(time.Hour - left)
		}
	}
	a.Data = message.JSON(c)
	return a, nil
}

func TestRestoreWaitsWhileAnOwnerFetches(t *testing.T) {
	d := ring.Plan(message.Settings{Cluster: "00000000000000aa", Nodes: 3, Replicas: 3, Companies: 1, Memory: 1 << 30}, make([]string, 3))
	for advances, founders := range map[bool]int{true: 3, false: 2} {
		synctest.Test(t, func(t *testing.T) {
			sc := clientOf(fetchingOwner{done: time.Now().Add(5 * foundersTimeout), advances: advances})
			r, _ := sc.planRestore(t.Context(), d, oneCompany(t)) // the capacity check fails, because the image is a dummy
			if len(r.Companies) != 1 || len(r.Companies[0].Founders) != founders {
				t.Errorf("the owner advances: %v; the plan is %+v, expected %d founders", advances, r.Companies, founders)
			}
		})
	}
}
