package client

import (
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// No retry has the time to replay all the attempts that the company has refused.
func TestRetriesOfAContendedTransactionMakeProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		index, firstAccepted := uint64(0), uint64(200)
		logged := map[message.ClientID]uint64{}
		r := &leaseCluster{home: redirectTo(0), leader: func(m *message.Message) *message.Message {
			if logged[m.Client] == 0 {
				index++
				logged[m.Client] = index
			}
			a := m.Answer(message.Conflict, "blocked")
			if a.Index = logged[m.Client]; a.Index >= firstAccepted {
				a.Status = message.Done
			}
			return a
		}}
		h, id := r.open(t), rpc.NewID()
		commit := func(h *Heap) {
			t.Helper()
			var err error
			for range 20 {
				if _, err = h.commitOnce(withTimeout(t, time.Second), id, rpc.Repetition{}, func(tx *Tx) error { return tx.Add(leasedPage, 1) }); err == nil {
					break
				}
			}
			if err != nil || index != firstAccepted {
				t.Fatalf("got %v after %d log entries, expected success after %d", err, index, firstAccepted)
			}
		}
		commit(h)
		commit(r.open(t))

		// Once the company has forgotten the key, both clients must again agree on the attempt that commits.
		clear(logged)
		firstAccepted += 10
		commit(h)
		commit(r.open(t))
	})
}
