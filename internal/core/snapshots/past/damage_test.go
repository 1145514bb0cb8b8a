package past

import (
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// A bit that flips in a reader's own copy of a state gives an error instead of a crash, and the next attempt succeeds.
func TestDamagedStateIsLoadedAgain(t *testing.T) {
	o := newOneTable(t)
	o.put([]int{1, 2, 3}, 'x')
	h := o.snap()
	if _, ok := h.parts[1].state.FlipIn(company.FlipKey, 0); !ok {
		t.Fatal("no key was flipped")
	}

	if rows, _, err := h.Keys(1, []byte(tableID), []byte{0xff}, 10); message.CodeOf(err) != message.Unavailable {
		t.Errorf("the damaged state gave %v, %v", rows, err)
	}
	if rows, _, err := h.Keys(1, []byte(tableID), []byte{0xff}, 10); err != nil || len(rows) != 3 {
		t.Errorf("the second attempt gave %v, %v", rows, err)
	}
}
