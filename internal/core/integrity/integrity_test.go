package integrity

import (
	"errors"
	"testing"
)

func caught(f func()) (err error) {
	defer Catch(&err)
	f()
	return nil
}

func TestCatchReturnsTheDamage(t *testing.T) {
	err := caught(func() { Fail("page %d", 7) })
	if d, ok := errors.AsType[*Damage](err); !ok || d.What != "page 7" {
		t.Errorf("caught %v, want the damage of page 7", err)
	}
	if err := caught(func() {}); err != nil {
		t.Errorf("caught %v without any damage", err)
	}
}

// A bug must not pass for damage, or a repair would hide it.
func TestCatchPassesOtherPanicsOn(t *testing.T) {
	defer func() {
		if cause := recover(); cause != "a bug" {
			t.Errorf("recovered %v, want the original panic", cause)
		}
	}()
	t.Errorf("caught %v", caught(func() { panic("a bug") }))
}
