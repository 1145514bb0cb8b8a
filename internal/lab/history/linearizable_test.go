package history

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// randomCalls returns a few overlapping calls to two cells, many with an unknown outcome. Their results are arbitrary. Depending on
// the seed, the calls include swaps and additions, and values repeat or leave no room for sums.
func randomCalls(seed uint64) (ops []Op) {
	rng := rand.New(rand.NewPCG(seed, 0))
	actions := []Action{Read, Write, Write, Read, Swap, Add}[:4+seed%3]
	n, step := 2+rng.IntN(7), []uint64{1, 1 << valueSpare}[rng.IntN(2)]
	for i := range n {
		o := Op{Key: Key{Cells, rng.Uint64N(2)}, Do: actions[rng.IntN(len(actions))], Call: rng.Int64N(20), Arg: uint64(i+1) * step}
		o.Return = o.Call + rng.Int64N(5)
		if o.Do == Add || rng.IntN(10) == 0 {
			o.Arg = rng.Uint64N(2)
		}
		o.Unknown = o.Changes() && i%3 != 0
		ops = append(ops, o)
	}
	for i := range ops {
		o := &ops[i]
		values := []uint64{0}
		for _, other := range ops {
			if other.Key == o.Key && other.Changes() {
				values = append(values, other.Arg)
				if other.Do == Add {
					values = append(values, values[rng.IntN(len(values))]+other.Arg)
				}
			}
		}
		if o.Old = values[rng.IntN(len(values))]; o.Unknown {
			o.Return = Forever
			continue
		}
		o.Got = values[rng.IntN(len(values))]
		o.Swapped = o.Do == Swap && o.Got == o.Old
	}
	return ops
}

func TestLinearizableAgreesWithTheFullSearch(t *testing.T) {
	verdicts := map[bool]int{}
	for seed := range uint64(15_000) {
		ops, want := randomCalls(seed), true
		_, parts := split(ops)
		for _, part := range parts {
			ok := legal(part)
			if legal(resolve(part)) != ok {
				t.Fatalf("seed %d: the full search says %v, but not after resolve:\n%s", seed, ok, lines(part))
			}
			want = want && ok
		}
		if err := Linearizable(ops, time.Minute); (err == nil) != want {
			t.Fatalf("seed %d: the full search says %v, but Linearizable says %v:\n%s", seed, want, err, lines(ops))
		}
		verdicts[want]++
	}
	if verdicts[true] < 3000 || verdicts[false] < 3000 {
		t.Errorf("one verdict is too rare for the comparison: %v", verdicts)
	}
}

// The first write takes effect only after all the others. The full search tries it first, and then has to go through
// every subset of the 300 writes that were lost.
func TestManyUnknownWrites(t *testing.T) {
	const late = 1000
	ops := []Op{w(aRegister, late, 1, 0)}
	for i := range int64(300) {
		v, now := uint64(i+1), 6*i+2
		ops = append(ops, w(aRegister, late+v, now, 0), w(aRegister, v, now+2, now+3), r(aRegister, v, now+4, now+5))
	}
	ops = append(ops, r(aRegister, late, 2000, 2001))
	if err := Linearizable(ops, time.Minute); err != nil {
		t.Error(err)
	}
	err := Linearizable(append(ops, r(aRegister, 300, 2002, 2003)), time.Minute)
	if err == nil || !strings.Contains(err.Error(), "not linearizable") || !strings.Contains(err.Error(), "read register 1 -> 300") {
		t.Errorf("after a stale read: %v", err)
	}
}

// A read of the value that resolve uses as a placeholder must not match a write that nobody observed.
func TestPlaceholderIsNotAValue(t *testing.T) {
	if legal(resolve([]Op{w(aCell, 1, 1, 2), r(aCell, unseen, 3, 4)})) {
		t.Error("a read of a value that nobody wrote is legal")
	}
}

func TestParseGot(t *testing.T) {
	for text, legal := range map[string]bool{"": true, "7": true, "8": false, "0": false, "07": false, "seven": false} {
		read := r(aRegister, 0, 2, 3)
		read.ParseGot(text)
		if got := CheckCell([]Op{w(aRegister, 7, 1, 4), read}, time.Minute); (got == Legal) != legal {
			t.Errorf("a read of %q during a write of 7: %s", text, got)
		}
	}
}
