package repl

import (
	"testing"

	"dmalloc/internal/command/hold"
)

// HOLD3. internal/integration/hold_test.go checks what commands do with either context.
func TestOnlyThePromptGivesUpOnAHold(t *testing.T) {
	for _, interactive := range []bool{true, false} {
		s := &Shell{Options: Options{Interactive: interactive}}
		ctx, end := s.withHoldPatience(t.Context())
		if got := hold.IsImpatient(ctx); got != interactive {
			t.Errorf("with Interactive = %v, IsImpatient = %v, want %v", interactive, got, interactive)
		}

		end()
		if hold.IsImpatient(ctx) {
			t.Errorf("with Interactive = %v, the context is impatient after its command, want it to wait", interactive)
		}
	}
}
