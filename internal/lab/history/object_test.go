package history

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

func TestCheckObject(t *testing.T) {
	write := func(v uint64) Op { return Op{Do: Write, Arg: v} }
	read := func(v uint64) Op { return Op{Do: Read, Got: v} }
	add := Op{Do: Add, Arg: 1, Blind: true}
	save, restore, discard := Op{Do: Save, Blind: true}, Op{Do: Restore, Blind: true}, Op{Do: Discard}
	expiring := Op{Do: Write, Arg: 5, Expires: [2]int64{25, 38}} // call number i runs from 10i to 10i+5
	optional := Op{Do: Write, Arg: 7, Unknown: true, Optional: true}
	torn := Op{Do: Read, Torn: "different words"}
	for _, c := range []struct {
		name  string
		ops   []Op
		legal bool
	}{
		{"reads follow writes", []Op{read(0), write(5), add, read(6)}, true},
		{"a lost write", []Op{write(5), write(6), read(5)}, false},
		{"an add applied twice", []Op{write(5), add, read(7)}, false},
		{"a torn read", []Op{torn}, false},
		{"a refused swap", []Op{write(5), {Do: Swap, Arg: 6, Blind: true}, read(5)}, true},
		{"a swap refused wrongly", []Op{{Do: Swap, Arg: 6, Blind: true}}, false},
		{"two holders", []Op{{Do: Swap, Arg: 6, Blind: true, Swapped: true}, {Do: Swap, Arg: 7, Blind: true, Swapped: true}}, false},
		{"a chosen value", []Op{{Do: Swap, Unknown: true, Optional: true}, read(9), read(9)}, true},
		{"an optional write happens", []Op{optional, read(7)}, true},
		{"or does not", []Op{optional, read(0)}, true},
		{"but not late", []Op{optional, read(0), read(7)}, false},
		{"a restore", []Op{write(5), save, write(6), restore, read(5)}, true},
		{"a restore that did nothing", []Op{write(5), save, write(6), restore, read(6)}, false},
		{"a write lost after a restore", []Op{save, restore, write(6), read(0)}, false},
		{"an earlier snapshot", []Op{write(5), save, write(6), {Do: Save, Old: 1, Got: 6}, restore, read(5)}, true},
		{"a snapshot lacks a write", []Op{write(5), write(6), {Do: Save, Got: 5}}, false},
		{"a torn snapshot", []Op{{Do: Save, Torn: "different words"}}, false},
		{"an undo", []Op{save, write(6), {Do: Restore, Old: 1, Got: 6}, read(0), {Do: Restore, Arg: 1, Old: 2}, read(6)}, true},
		{"an undo snapshot lacks a write", []Op{save, write(6), {Do: Restore, Old: 1}}, false},
		{"an undone attempt survives", []Op{save, restore, {Do: Write, Arg: 7, Unknown: true, Optional: true, Before: 10}, read(7)}, false},
		{"a restored lock", []Op{write(5), save, {Do: Restore, Blind: true, Reissues: true}, read(9)}, true},
		{"a lock that a restore keeps", []Op{save, write(5), {Do: Restore, Blind: true, Reissues: true}, read(9)}, true},
		{"a lock from nowhere", []Op{save, {Do: Restore, Blind: true, Reissues: true}, read(9)}, false},
		{"a rollback", []Op{write(5), write(6), discard, torn, read(5)}, true},
		{"a second rollback", []Op{write(5), write(6), discard, read(6), read(5)}, false},
		{"an add lost after a rollback", []Op{write(5), discard, read(5), add, read(5)}, false},
		{"expiry", []Op{expiring, read(5), read(5), read(0), read(0)}, true},
		{"early expiry", []Op{expiring, read(0)}, false},
		{"late expiry", []Op{expiring, read(5), read(5), read(5), read(5)}, false},
		{"an expired value returns", []Op{expiring, read(5), read(0), read(5)}, false},
		{"an update keeps the deadline", []Op{expiring, {Do: Update, Arg: 6, Blind: true}, read(6), read(0), read(0)}, true},
		{"an update revives a value", []Op{expiring, read(5), read(5), read(0), {Do: Update, Arg: 6, Blind: true}}, false},
		{"a renewal", []Op{expiring, {Do: Renew, Blind: true}, read(5), read(5), read(5)}, true},
		{"a lost renewal", []Op{expiring, {Do: Renew, Blind: true}, read(5), read(0)}, false},
		{"a new counter expires", []Op{{Do: Add, Arg: 1, Expires: expiring.Expires}, add, read(2), read(0)}, true},
		{"an old one gets no deadline", []Op{add, {Do: Add, Arg: 1, Got: 1, Expires: expiring.Expires}, read(2), read(0)}, false},
		{"a write clears the deadline", []Op{expiring, write(6), read(6), read(0)}, false},
	} {
		for i := range c.ops {
			c.ops[i].Call, c.ops[i].Return = int64(10*i), int64(10*i+5)
		}
		if f := CheckObject("x", c.ops); (f == nil) != c.legal {
			t.Errorf("%s: got %v, want legal=%t", c.name, f, c.legal)
		}
	}
}

func TestCheckObjectShowsTheFirstViolation(t *testing.T) {
	var ops []Op
	for i := range uint64(200) {
		at := int64(i) * int64(time.Second)
		ops = append(ops, Op{Do: Write, Arg: i, Call: at, Return: at + 1}, Op{Do: Read, Got: min(i, 99), Call: at + 2, Return: at + 3})
	}
	f := CheckObject("x", ops)
	if f == nil {
		t.Fatal("stale reads passed")
	}
	lines := strings.Split(f.Text, "\n")
	if len(lines) != 1+shownCalls || !strings.HasSuffix(lines[len(lines)-2], "write 100") || !strings.HasSuffix(f.Text, "read -> 99") {
		t.Errorf("the finding does not end with the first stale read:\n%s", f.Text)
	}
}

// Calls that overlap a long restore may each have been applied once, twice or not at all: here in 3^40 combinations.
func TestCheckObjectWithManyOptionalCalls(t *testing.T) {
	ops := []Op{{Do: Save, Return: 1}, {Do: Restore, Blind: true, Call: 2, Return: 1000}}
	for i := range int64(40) {
		add := Op{Do: Add, Arg: 1 << i, Blind: true, Unknown: true, Optional: true, Call: 10 + 10*i, Return: 15 + 10*i}
		ops = append(ops, add, add)
	}
	for _, got := range []uint64{0, 1 << 39, 1<<40 + 1<<38} {
		if f := CheckObject("x", append(ops, Op{Do: Read, Got: got, Call: 1001, Return: 1002})); f != nil {
			t.Errorf("a read of %d: %v", got, f)
		}
	}
}

// Each round has a write with an unknown outcome that a read observes, and additions that never end and that nobody observes.
func TestObservedCallsAmongManyThatNeverEnd(t *testing.T) {
	var ops []Op
	for i := range int64(40) {
		now, v := 10*i, uint64(i+1)<<20
		lost := Op{Do: Add, Arg: uint64(i + 1), Call: now, Return: Forever, Unknown: true, Optional: true}
		ops = append(ops, lost, lost, Op{Do: Write, Arg: v, Call: now + 1, Return: now + 2, Unknown: true, Optional: true},
			Op{Do: Read, Got: v, Call: now + 3, Return: now + 4})
	}
	if f := CheckObject("cell", ops); f != nil {
		t.Errorf("%s: %.200s", f.Check, f.Text)
	}
}

// In each round, a read observes a write and an addition together. Other calls of that round never end, and nobody observes them.
func TestObservedPairsAmongManyThatNeverEnd(t *testing.T) {
	var ops []Op
	for i := range int64(12) {
		now, v := 10*i, uint64(i+1)<<20
		lost := Op{Do: Add, Arg: uint64(i + 1), Call: now, Return: Forever, Unknown: true, Optional: true}
		add := Op{Do: Add, Arg: 1 << 10, Call: now + 1, Return: now + 3, Unknown: true, Optional: true}
		write := Op{Do: Write, Arg: v, Call: now + 2, Return: now + 3, Unknown: true, Optional: true}
		ops = append(ops, lost, lost, add, add, write, write, Op{Do: Read, Got: v + add.Arg, Call: now + 4, Return: now + 5})
	}
	if f := CheckObject("cell", ops); f != nil {
		t.Errorf("%s: %.200s", f.Check, f.Text)
	}
}

// Each snapshot overlaps a write, so it may hold either of two values. Each round also has a write that never ends. Only the last read
// observes one, which the search learns after it has tried all orders without it.
func TestSnapshotsAndUnansweredWritesDoNotMultiplyTheSteps(t *testing.T) {
	for got, want := range map[uint64]string{1039: "", 1000: "", 7: NotLinear} {
		var ops []Op
		for i := range uint64(40) {
			at := int64(10 * i)
			ops = append(ops, Op{Do: Save, Old: i, Blind: true, Call: at, Return: at + 3}, Op{Do: Write, Arg: i, Call: at + 1, Return: at + 2},
				Op{Do: Write, Arg: 1000 + i, Call: at + 4, Return: Forever, Unknown: true, Optional: true})
		}
		var s orderSearch
		verdict := ""
		if f := s.check("x", append(ops, Op{Do: Read, Got: got, Call: 500, Return: 501})); f != nil {
			verdict = f.Check
		}
		if verdict != want || s.steps > maxSteps/32 {
			t.Errorf("a read of %d: got %q after %d steps, want %q", got, verdict, s.steps, want)
		}
	}
}

func TestCheckObjectIsUndecidedAtItsLimit(t *testing.T) {
	s := orderSearch{steps: maxSteps}
	if f := s.check("x", []Op{{Do: Read, Return: 1}, {Do: Read, Call: 2, Return: 3}}); f == nil || f.Check != Undecided {
		t.Errorf("got %v", f)
	}
}

// randomObjectCall makes call number i of a history.
func randomObjectCall(dice *rand.Rand, i int64) Op {
	kinds := []Action{Read, Read, Write, Write, Add, Add, Swap, Save, Restore, Update, Discard}
	o := Op{Do: kinds[dice.IntN(len(kinds))], Arg: dice.Uint64N(3), Old: dice.Uint64N(3), Got: dice.Uint64N(4), Call: 10 * i, Return: 10*i + 1 + dice.Int64N(30)}
	o.Blind = o.Do != Read && dice.IntN(8) > 0
	if o.Do == Save || o.Do == Restore {
		o.Arg, o.Old = dice.Uint64N(uint64(i+1)), uint64(i)
	}
	if o.Do == Write && dice.IntN(4) == 0 {
		o.Expires = [2]int64{o.Call + 20, o.Return + 20}
	}
	if o.Changes() && dice.IntN(3) > 0 {
		o.Unknown, o.Optional, o.Before = true, true, 10*dice.Int64N(9)
		if dice.IntN(3) == 0 {
			o.Return = Forever
		}
	}
	o.Raced = o.Do == Swap && dice.IntN(2) == 0
	return o
}

// The shortcuts of the search must not change the verdict of one that tries everything.
func TestCheckObjectAgreesWithPorcupine(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	legal := 0
	const histories = 2000
	for range histories {
		var ops []Op
		for i := range int64(9) {
			if ops = append(ops, randomObjectCall(dice, i)); dice.IntN(10) == 0 {
				ops = append(ops, ops[len(ops)-1])
			}
		}
		model := porcupine.NondeterministicModel{Init: func() []any { return []any{objectState{}} }, Equal: reflect.DeepEqual,
			Step: func(state, input, _ any) (next []any) {
				if input.(Op).Optional {
					next = append(next, state)
				}
				for _, s := range state.(objectState).apply(input.(Op), anyExpires(ops)) {
					next = append(next, s)
				}
				return next
			}}
		want := porcupine.CheckOperations(model.ToModel(), operations(ops))
		if f := CheckObject("x", ops); (f == nil) != want {
			t.Fatalf("got %v, want legal=%t:\n%s", f, want, objectLines(ops))
		}
		if f := (&orderSearch{patience: 3}).check("x", ops); (f == nil) != want && (f == nil || f.Check != Undecided) {
			t.Fatalf("an impatient search got %v, want legal=%t:\n%s", f, want, objectLines(ops))
		}
		if want {
			legal++
		}
	}
	if legal < histories/10 || legal > histories*9/10 {
		t.Errorf("%d of %d histories are legal, so one verdict is hardly tested", legal, histories)
	}
}

func TestManyOverlappingDeletionsAreDecided(t *testing.T) {
	ops := []Op{{Do: Read, Got: 7, Call: 1000, Return: 1001}}
	for i := range int64(100) {
		ops = append(ops, Op{Do: Write, Call: 1 + i, Return: 500 + i})
	}
	if f := CheckObject("k", ops); f == nil || f.Check != NotLinear {
		t.Errorf("a read of a value that was never written gave %v", f)
	}
	if f := CheckObject("k", append(ops, Op{Do: Write, Arg: 7, Call: 900, Return: Forever, Unknown: true, Optional: true})); f != nil {
		t.Errorf("a read of an unanswered write gave %v", f)
	}
}

// The concurrent additions have too many orders to prove that the read needs the unanswered write.
func TestUnansweredWriteAfterManyConcurrentCalls(t *testing.T) {
	ops := []Op{{Do: Write, Arg: 7, Call: 900, Return: Forever, Unknown: true, Optional: true}, {Do: Read, Got: 7, Call: 1000, Return: 1001}}
	for i := range int64(30) {
		ops = append(ops, Op{Do: Add, Arg: 1 << i, Blind: true, Call: 1 + i, Return: 500 + i})
	}
	if f := CheckObject("k", ops); f != nil {
		t.Errorf("%s: %.200s", f.Check, f.Text)
	}
}
