package history

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"pgregory.net/rapid"

	"dmalloc/message"
)

// allocations generates overlapping mallocs and frees on a few addresses. One reply in wrong is incorrect. One free in silent is
// unanswered, and one of those in later happens late or never. One free in hasty precedes its malloc's return.
func allocations(dice *rand.Rand, calls, wrong, silent, later, hasty int) []Op {
	type pending struct {
		op   Op
		ends int64
	}
	var (
		live    []Extent
		open    []pending
		ops     []Op
		late    []Op
		clients = 100
		born    = map[Extent]int64{}
	)
	now := int64(0)
	end := func(p pending) { p.op.Return = p.ends; ops = append(ops, p.op) }
	for n := 0; n < calls; {
		now++
		for i := 0; i < len(open); i++ {
			if open[i].ends < now*10 {
				end(open[i])
				open = append(open[:i], open[i+1:]...)
				i--
			}
		}
		if len(open) == 3 || dice.IntN(3) == 0 {
			continue
		}
		n++
		// The call takes effect now; it was called a little before and returns a little later.
		o := Op{Key: Key{Space: Table}, Client: len(open), Call: now*10 - int64(dice.IntN(3)), Addr: message.Addr(dice.IntN(12) * 8), Size: uint64(1+dice.IntN(3)) * 8, Do: Malloc, Code: message.Done}
		if dice.IntN(2) == 0 && len(live) > 0 {
			e := live[dice.IntN(len(live))]
			o.Do, o.Addr, o.Size = Free, e.Addr, e.Size
			if born[e] > o.Call && dice.IntN(hasty) != 0 {
				continue
			}
		}
		next, ok := tableStep(live, o)
		if !ok && dice.IntN(wrong) != 0 {
			continue
		}
		silently := o.Do == Free && dice.IntN(silent) == 0
		switch {
		case silently && dice.IntN(later) == 0: // it happens later, or never
			late = append(late, o)
		default:
			live = next
		}
		if len(late) > 0 && dice.IntN(20) == 0 {
			if after, ok := tableStep(live, late[0]); ok {
				live = after
			}
			late = late[1:]
		}
		returns := now*10 + int64(dice.IntN(25))
		if o.Do == Malloc {
			born[Extent{o.Addr, o.Size}] = returns
		}
		if silently {
			clients++
			o.Unknown, o.Client, o.Return = true, clients, Forever
			ops = append(ops, o)
			continue
		}
		open = append(open, pending{o, returns})
	}
	for _, p := range open {
		end(p)
	}
	return byCall(ops)
}

func byCall(ops []Op) []Op {
	for i := range ops { // stamps are strict
		ops[i].Call = ops[i].Call*1000 + int64(i)
		if ops[i].Return != Forever {
			ops[i].Return = ops[i].Return*1000 + 500 + int64(i)
		}
	}
	sortByCall(ops)
	return ops
}

// A history is legal if and only if its pieces are.
func TestPiecesJudgeAsTheWhole(t *testing.T) {
	legal, illegal := 0, 0
	compare := func(t interface {
		Log(...any)
		Fatalf(string, ...any)
	}, ops []Op) {
		want := porcupine.CheckOperationsTimeout(tableModel(), operations(ops), 200*time.Millisecond)
		if want == porcupine.Unknown {
			return // too hard for the whole
		}
		got, _, _ := judge(Table, ops, time.Now().Add(10*time.Second))
		if got != want {
			for _, o := range ops {
				t.Log(o.Line())
			}
			t.Fatalf("the whole is %s, its pieces %s", want, got)
		}
		if want == porcupine.Ok {
			legal++
		} else {
			illegal++
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		dice := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		compare(t, allocations(dice, rapid.IntRange(1, 180).Draw(t, "calls"), rapid.SampledFrom([]int{8, 100, 1 << 30}).Draw(t, "wrong"), rapid.SampledFrom([]int{5, 30, 1 << 30}).Draw(t, "silent"), rapid.SampledFrom([]int{2, 1 << 30}).Draw(t, "later"), rapid.IntRange(1, 5).Draw(t, "hasty")))
	})
	for seed := range uint64(200) { // rapid may draw few illegal histories, so add some that often are
		compare(t, allocations(rand.New(rand.NewPCG(seed, 0)), 20, 8, 1<<30, 1<<30, 1))
	}
	if legal < 10 || illegal < 10 {
		t.Errorf("%d were legal and %d not, which proves little", legal, illegal)
	}
}

// A long history is divided into short pieces, even with unanswered frees, provided that each block is freed only once.
func TestPiecesAreShort(t *testing.T) {
	ops := allocations(rand.New(rand.NewPCG(1, 1)), 20_000, 1<<30, 200, 1<<30, 1<<30)
	longest := 0
	all := pieces(ops)
	for _, p := range all {
		longest = max(longest, len(p))
	}
	if longest > 20*maxUndivided {
		t.Errorf("a piece of %d calls", longest)
	}
	t.Logf("%d pieces of at most %d calls", len(all), longest)
	begin := time.Now()
	if got, _, _ := judge(Table, ops, time.Now().Add(time.Minute)); got != porcupine.Ok {
		t.Error(got)
	}
	t.Log(time.Since(begin))
}
