package linear

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
)

// randomHistory returns a few overlapping operations on two registers. Reads return arbitrary values.
func randomHistory(rng *rand.Rand) []Op {
	var history []Op
	values := [2][]string{{""}, {""}}
	for i := range 2 + rng.IntN(7) {
		o := Op{Register: rng.IntN(2), Write: rng.IntN(2) == 0, Call: rng.Int64N(20)}
		o.Return = o.Call + rng.Int64N(5)
		if o.Write {
			o.Value = strconv.Itoa(len(values[o.Register])) // the registers use the same values
			values[o.Register] = append(values[o.Register], o.Value)
			if i%3 != 0 {
				o.Return = Never
			}
		}
		history = append(history, o)
	}
	for i, o := range history {
		if !o.Write {
			history[i].Value = values[o.Register][rng.IntN(len(values[o.Register]))]
		}
	}
	return history
}

func TestCheckAgreesWithTheFullSearch(t *testing.T) {
	verdicts := map[bool]int{}
	for seed := range uint64(5000) {
		history := randomHistory(rand.New(rand.NewPCG(seed, 0)))
		want := porcupine.CheckOperations(registers(), operations(history))
		if err := Check(history); (err == nil) != want {
			t.Fatalf("seed %d: the full search says %v, but Check says %v: %+v", seed, want, err, history)
		}
		verdicts[want]++
	}
	if verdicts[true] < 1000 || verdicts[false] < 1000 {
		t.Errorf("one verdict is too rare for the comparison: %v", verdicts)
	}
}

// The first write takes effect only after all the others. The full search tries it first, and then has to go through
// every subset of the 300 writes that were lost.
func TestManyUnknownWrites(t *testing.T) {
	history := []Op{{Write: true, Value: "late", Return: Never}}
	now := int64(0)
	add := func(write bool, value string, known bool) {
		now += 2
		o := Op{Write: write, Value: value, Call: now, Return: now + 1}
		if !known {
			o.Return = Never
		}
		history = append(history, o)
	}
	for i := range 300 {
		add(true, "lost "+strconv.Itoa(i), false)
		add(true, strconv.Itoa(i), true)
		add(false, strconv.Itoa(i), true)
	}
	add(false, "late", true)
	if err := Check(history); err != nil {
		t.Error(err)
	}
	add(false, "299", true)
	if err := Check(history); err == nil || !strings.Contains(err.Error(), "not linearizable") {
		t.Errorf("after a stale read: %v", err)
	}
}

func TestAmbiguousWritesAreRefused(t *testing.T) {
	for _, history := range [][]Op{{{Write: true}}, {{Write: true, Value: "a"}, {Write: true, Value: "a"}}} {
		if err := Check(history); err == nil || !strings.Contains(err.Error(), "ambiguous") {
			t.Errorf("%+v: %v", history, err)
		}
	}
}
