//go:build planted

package registers

import (
	"testing"

	"dmalloc/message"
)

// Planted bugs apply to everything created afterward, and can be removed.
func TestPlant(t *testing.T) {
	for _, name := range Plants() {
		if err := Plant(name); err != nil {
			t.Fatal(err)
		}
		if NewRead(wcall).planted == 0 || NewMemory(abc[0], message.Registers{}).planted == 0 {
			t.Errorf("%s is not there", name)
		}
	}
	if err := Plant("nonsense"); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("got %v", err)
	}
	if err := Plant(); err != nil || NewRead(wcall).planted != 0 {
		t.Errorf("something stays: %v", err)
	}
}
