package history

import (
	"testing"
	"time"
)

// An hour of calls, with a snapshot at the beginning that is restored at the end. One read may be wrong.
func TestCompactKeepsTheVerdictInBoundedMemory(t *testing.T) {
	const rounds, second = 360, int64(time.Second)
	for _, wrong := range []int64{0, 1, 10, 11, rounds - 1, rounds} {
		ops, found := []Op{{Do: Write, Arg: 7, Call: 1, Return: 2}, {Do: Save, Blind: true, Call: 3, Return: 4}}, false
		for i := int64(1); i <= rounds; i++ {
			at, v := 10*i*second, uint64(100*i)
			change := Op{Do: Write, Arg: v, Call: at, Return: at + 1}
			switch {
			case i == rounds:
				change.Do, change.Arg, change.Blind, v = Restore, 0, true, 7
			case i%10 == 0: // it takes effect after the compaction
				change.Unknown, change.Optional, change.Return = true, true, Forever
			}
			var settled []Op
			if settled, ops = Compact(append(ops, change), at+2); len(ops) > 12 {
				t.Fatalf("round %d keeps too much:\n%s", i, objectLines(ops))
			}
			if i == wrong {
				v++
			}
			ops, found = append(ops, Op{Do: Read, Got: v, Call: at + 3, Return: at + 4}), found || CheckObject("x", settled) != nil
		}
		if found = found || CheckObject("x", ops) != nil; found != (wrong != 0) {
			t.Errorf("with a wrong read in round %d: found=%t", wrong, found)
		}
	}
}
