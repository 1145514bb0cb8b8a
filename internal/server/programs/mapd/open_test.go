//go:build linux

package mapd

import (
	"context"
	"testing"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/message"
)

// A worker can inherit a memory that its predecessor has left, and whose address the company has given to a new object. Opening
// that object waits until the old memory is closed. The canceled context turns the wait into a timeout.
func TestAttachWaitsForAnOutdatedMemory(t *testing.T) {
	const address, token = message.Addr(0x500000001000), 20
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		name   string
		token  uint64
		joined bool
		want   message.Code
	}{
		{"a new object, after a restart of the worker", token + 1, false, message.Timeout},
		{"a new object, before the next renewal", token + 1, true, message.Timeout},
		{"by name, after a restart of the worker", 0, false, message.Timeout},
		{"an object that is older than the memory", token - 1, true, message.Fenced},
	} {
		m := &memory{memoryRecord: memoryRecord{Address: address, Token: token}, pages: -1, leaseState: &leaseState{}, holder: new(coherence.Holder)}
		m.w, m.joined = &worker{memories: map[message.Addr]*memory{address: m}}, c.joined
		_, _, err := (&programConn{w: m.w}).attach(ctx, nil, memoryRecord{Address: address, Token: c.token}, 0)
		if message.CodeOf(err) != c.want {
			t.Errorf("%s: got %v, want %s", c.name, err, c.want)
		}
	}
}
