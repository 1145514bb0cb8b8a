package integration_test

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// If the holder of a lease does not respond, a conflicting request is refused with the lease and its remaining time.
func TestRefusalNamesTheLease(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.Smoke(t, 1).Any()
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		x, err := n.Heap().Malloc(ctx, message.PageSize)
		if err != nil {
			t.Fatal(err)
		}
		ask := func(m *message.Message) *message.Message {
			m.Company = 1
			got := make(chan *message.Message, 1)
			n.Handle(m, func(a *message.Message) { got <- a })
			return <-got
		}
		lease := message.New(message.LEASE) // for a node that does not exist
		lease.Address, lease.Size, lease.Flags = x.Address, message.PageSize, message.Exclusive
		lease.Final, lease.Value, lease.Length = 5, 1, message.MaxLease
		granted := ask(lease)
		if granted.Status != message.Done {
			t.Fatal(granted.Err())
		}
		write := message.New(message.WRITE)
		write.Address, write.Size, write.Data = x.Address, 1, []byte{1}
		list := message.New(message.LEASES)
		for _, m := range []*message.Message{write, list} {
			a := ask(m)
			if want := map[message.Op]message.Code{message.WRITE: message.Leased, message.LEASES: message.Done}[m.Op]; a.Status != want {
				t.Errorf("%s: %s, want %s", m.Op, a.Status, want)
			}
			var all []message.Lease
			if err := json.Unmarshal(a.Data, &all); err != nil {
				t.Fatal(err)
			}
			if len(all) != 1 || all[0].Token != granted.Token || all[0].Holder != 5 || all[0].LeftMS == 0 {
				t.Errorf("%s: %+v", m.Op, all)
			}
		}
	})
}
