package dispatch

import (
	"context"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// A job must not cut a register's new value to the size of the old one. A job that polls must still see the new value.
func TestAReadSeesTheValueWhoseSizeWasJustReturned(t *testing.T) {
	value, a := "7", message.JobAddress{Number: 1}
	data := jobData{readRegister: func(context.Context, uint64) (client.Register, error) {
		return client.Register{Value: []byte(value)}, nil
	}}
	if size, err := data.Size(t.Context(), a); size != 1 || err != nil {
		t.Fatalf("size %d, %v", size, err)
	}
	value = "1000"
	for _, want := range []string{"7", "1000"} {
		p := make([]byte, 8)
		if n, err := data.ReadAt(t.Context(), p, a, 0); err != nil || string(p[:n]) != want {
			t.Errorf("read %q, %v; want %q", p[:n], err, want)
		}
	}
}
