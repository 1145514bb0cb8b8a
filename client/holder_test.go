package client

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpc"
	origin "dmalloc/internal/sys/caller"
	"dmalloc/message"
)

// openWithLease returns a client that has a write lease on leasedPage. Its holder, node 2, then answers with r.home.
func openWithLease(t *testing.T, r *leaseCluster, writeBack bool) *Heap {
	t.Helper()
	home := r.home
	r.home = func(m *message.Message) *message.Message { return granting(m, writeBack) }
	h := r.open(t)
	if _, err := h.Lease(t.Context(), leasedPage, "w", 30*time.Second); err != nil {
		t.Fatalf("Lease = %v, want success", err)
	}
	r.home = home
	return h
}

// The holder's refusal of a retransmission says nothing about the first attempt, which it may still apply.
func TestLeaveHolderWithAnAttemptInFlight(t *testing.T) {
	for _, row := range []struct {
		name       string
		writeBack  bool
		unanswered int  // how many attempts the holder keeps before it refuses one
		cancel     bool // the caller cancels at that refusal
		want       string
	}{
		{name: "the only attempt is refused", want: "nothing was changed"},
		{name: "the leader refuses too", unanswered: 1, want: "the outcome is unknown"},
		{name: "the caller cancels", unanswered: 1, cancel: true, want: "the outcome is unknown"},
		{name: "the caller cancels a cached write", writeBack: true, unanswered: 1, cancel: true, want: "the outcome is unknown"},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				attempts := 0
				holder := func(m *message.Message) *message.Message {
					attempts++
					if attempts <= row.unanswered {
						return nil
					}
					return m.Answer(message.Busy, "")
				}
				leader := func(m *message.Message) *message.Message { return m.Answer(message.Busy, "") }
				h := openWithLease(t, &leaseCluster{leader: leader, home: holder}, row.writeBack)
				h.RPC.Config.Carrier = alwaysHeard{h.RPC.Config.Carrier}

				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				h.SetTrace(func(e Event) {
					if row.cancel && e.Message != nil && e.Message.Status == message.Busy {
						cancel()
					}
				})

				_, err := h.WriteAt(ctx, []byte("x"), leasedPage)
				if err == nil || !strings.Contains(err.Error(), row.want) {
					t.Errorf("WriteAt = %v, want an error that says %q", err, row.want)
				}
			})
		})
	}
}

// alwaysHeard is a Carrier whose nodes never seem silent.
type alwaysHeard struct{ rpc.Carrier }

func (alwaysHeard) Heard(message.NodeID) time.Time { return time.Now() }

// A node's own client states its caller to a lease holder too. If the lease has ended and that node leads the company, it serves
// the request as the leader, and checks the caller's access to protected memory.
func TestHolderLearnsTheCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got message.Caller
		holder := func(m *message.Message) *message.Message {
			got = m.Caller
			return serveBytes(m)
		}
		h := openWithLease(t, &leaseCluster{home: holder}, false)
		h.RPC.Config.InNode = true

		ctx := origin.With(t.Context(), origin.Job{For: uint64(message.AdminCaller)})
		if err := h.ReadAt(ctx, make([]byte, 1), leasedPage); err != nil {
			t.Fatalf("ReadAt = %v, want success", err)
		}
		if got != message.AdminCaller {
			t.Errorf("the holder saw caller %d, want AdminCaller (%d)", got, message.AdminCaller)
		}
	})
}
