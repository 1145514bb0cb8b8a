package integration_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// forgetfulClient returns a client of a new cluster that keeps only one reply. The first request that selects accepts loses its
// reply. Before it is sent again, evict runs with another client.
func forgetfulClient(t *testing.T, selects func(*message.Message) bool, evict func(*client.Conn)) *client.Conn {
	c := testcluster.New(t, 1, testcluster.Companies(1), func(s *message.Settings) { s.Thresholds.RetryRecords = 1 })
	h, other := c.Dial(0), c.Dial(0)
	var resent, refused atomic.Bool
	h.SetTrace(func(e client.Event) {
		switch m := e.Message; {
		case m == nil:
		case m.Status == message.TooOld:
			refused.Store(true)
		case resent.Load() || !selects(m):
		case m.Attempt.Age == 0:
			c.Nodes[0].SetFaults(faults.View{DropReplies: 1})
		default:
			resent.Store(true)
			c.Nodes[0].SetFaults(faults.View{})
			evict(other)
		}
	})
	t.Cleanup(func() {
		if !refused.Load() {
			t.Error("no request was too old")
		}
	})
	return h
}

// A refused query for an earlier attempt's result does not show that an attempt has removed the keys.
func TestPrefixRemovalWhoseQueryIsTooOld(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		isQuery := func(m *message.Message) bool { return m.Op == message.RECORD && m.Value == message.RecordQuery }
		ctx, h := t.Context(), forgetfulClient(t, isQuery, func(*client.Conn) {}) // the removal's own lookup evicts a reply
		testcluster.Must[message.Table](t)(h.MakeTable(ctx, message.Table{Name: "t", Key: "text", Types: []json.RawMessage{[]byte(`"int"`)}}))
		testcluster.Must[client.TableRow](t)(h.TablePut(ctx, "t", "k", []byte("1"), client.AnyVersion))
		if n, err := h.Idempotent(message.ClientID{1}).TableRemovePrefix(ctx, "t", "k"); message.CodeOf(err) != message.TooOld {
			t.Errorf("the removal returned %d, %v; want too_old", n, err)
		}
	})
}

// A pager whose acquisition is too old uses the lock if it holds it, and otherwise tries again.
func TestPagerOutlastsTooOld(t *testing.T) {
	for _, state := range []string{"held", "released"} {
		testcluster.Subtest(t, state, func(t *testing.T) {
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			serving, active := false, false
			h := forgetfulClient(t, func(m *message.Message) bool { return serving && m.Op == message.CHANGE }, func(other *client.Conn) {
				lock, err := other.GetLock(ctx, message.PagerLock("n"))
				if err == nil && state == "held" {
					_, err = other.Malloc(ctx, 8)
				} else if err == nil {
					err = other.ReleaseLock(ctx, lock.Name, lock.Token)
				}
				if err != nil {
					t.Error(err)
				}
			})
			testcluster.Must[message.Table](t)(h.MakeNamespace(ctx, "n", message.Pager{Kind: message.PagerCustom}))
			serving = true
			pager := h.NewPager("n", client.PagerConfig{TTL: 2 * time.Minute, Log: slog.New(slog.DiscardHandler),
				Active: func(context.Context, json.RawMessage) { active = true; stop() }})
			if err := pager.Serve(ctx); err != nil || !active {
				t.Errorf("Serve returned %v; it was active: %t", err, active)
			}
		})
	}
}

// A holder that took too_old for a refusal would end the lease, and lose its dirty bytes.
func TestWriteBackOutlastsTooOld(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx := t.Context()
		h := forgetfulClient(t, func(m *message.Message) bool { return m.Op == message.WRITE }, func(other *client.Conn) {
			testcluster.Must[message.Allocation](t)(other.Malloc(ctx, 8))
		})
		m := message.New(message.WRITE)
		m.Address, m.Size, m.Data = testcluster.Must[message.Allocation](t)(h.Malloc(ctx, 8)).Address, 1, []byte("x")
		m.Flags |= message.WriteBack
		if a, err := h.RPC.Forward(ctx, 1, m); err != nil || a.Status != message.Done {
			t.Errorf("%v, %v", a, err)
		}
	})
}
