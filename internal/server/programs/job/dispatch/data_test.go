package dispatch_test

import (
	"testing"

	"dmalloc/internal/server/programs/job/dispatch"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A job must not cut a register's new value to the size of the old one. A job that polls must still see the new value.
func TestAReadSeesTheValueWhoseSizeWasJustReturned(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, h := t.Context(), testcluster.Start(t, testcluster.Config{Nodes: 1}).Dial(0).Heap
		data, a := dispatch.DataOf(h), message.JobAddress{Number: 1}
		write := func(value string) {
			if _, err := h.WriteRegister(ctx, a.Number, []byte(value)); err != nil {
				t.Fatal(err)
			}
		}
		write("7")
		testcluster.Must[uint64](t)(data.Size(ctx, a))
		write("1000")
		for _, want := range []string{"7", "1000"} {
			p := make([]byte, 8)
			if n, err := data.ReadAt(ctx, p, a, 0); err != nil || string(p[:n]) != want {
				t.Errorf("read %q, %v; want %q", p[:n], err, want)
			}
		}
	})
}
