package resources

import (
	"testing"

	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

// The texts are those that a company stores, which never change. The test fails if their wording for display does.
func TestOnlyRefusalsForCapacityAreBlamedOnTheMachine(t *testing.T) {
	const full = " 1 KiB in company 1, which is full (capacity 1 MiB); nothing was done, delete keys or free allocations in that company"
	for text, want := range map[string]bool{
		"an allocation of 1 KiB was asked for, company 1 has room for 0 bytes; free something, or ask a company with more room": true,

		"the change adds" + full:        true,
		"the change has to move" + full: true,

		"company 1 has 64 mappings, as many as it can have; unmap some": false,
	} {
		a := &message.Message{Text: refusal.Reword(message.OutOfMemory, text)}
		if got := lacksCapacity(a); got != want {
			t.Errorf("lacksCapacity(%q) = %t, want %t", a.Text, got, want)
		}
	}
}
