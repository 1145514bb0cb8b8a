package client

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// upgradingNode is a node whose program supports the given format, or does not know FORMAT if that is 0. Its cluster has format 5,
// and gets message.PreviousFormat at the time raised.
func upgradingNode(supported uint64, raised time.Time) func(*message.Message) *message.Message {
	return func(m *message.Message) *message.Message {
		a := m.Answer(message.Done, "")
		if m.Op == message.FORMAT {
			if supported == 0 {
				return m.Answer(message.InvalidArgument, "there is no such operation")
			}
			a.Value = supported
			return a
		}

		d := threeNodes()
		d.Settings.Version = 5
		if !time.Now().Before(raised) {
			d.Epoch++
			d.Settings.Version = message.PreviousFormat
		}
		a.Epoch = d.Epoch
		a.Data = message.JSON(d)
		return a
	}
}

func TestAwaitFormat(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		supported   []uint64 // by each node that is up
		raisedAfter time.Duration
		code        message.Code
		says        string
	}{
		"the previous release":       {[]uint64{9, 9, 9}, never, message.Unsupported, "needs data format 9 or later, but the cluster has format 5"},
		"a release without FORMAT":   {[]uint64{0, 0}, never, message.Unsupported, "stop all of its nodes"},
		"a stale directory":          {[]uint64{9, 9, 9}, 0, message.Done, ""},
		"a raise under way":          {[]uint64{10, 10}, 3 * time.Second, message.Done, ""},
		"a raise by another node":    {[]uint64{9, 9, 10}, 3 * time.Second, message.Done, ""},
		"a raise without a majority": {[]uint64{10}, never, message.Unavailable, "has not finished its upgrade from format 5"},
		"no node answers":            {nil, never, message.Unavailable, "start a majority of its nodes"},
	} {
		synctest.Test(t, func(t *testing.T) {
			nodes := scripted{}
			for id, supported := range c.supported {
				nodes[message.NodeID(id)] = upgradingNode(supported, time.Now().Add(c.raisedAfter))
			}
			h, _ := open(t, nodes)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()

			err := h.awaitFormat(ctx)
			if message.CodeOf(err) != c.code || err != nil && !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s: awaitFormat = %v, want %s with %q", name, err, c.code, c.says)
			}
		})
	}
}

// Below format 7, a node refuses a request that has an Attempt, so a retry with one could never raise the format.
func TestUpgradeCarriesNoAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		leader := func(m *message.Message) *message.Message {
			if m.Attempt != (message.Attempt{}) {
				return m.Answer(message.InvalidArgument, "the request has an attempt")
			}
			if time.Since(begin) < time.Second {
				return silent(m)
			}
			return m.Answer(message.Done, "")
		}
		h, _ := open(t, scripted{0: leader, 1: redirectTo(0), 2: redirectTo(0)})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		reply, err := h.RPC.Do(ctx, rpc.DirectoryCompany, message.New(message.UPGRADE))
		if err != nil || reply.Status != message.Done {
			t.Errorf("a retried UPGRADE = %v, %v; want Done", reply, err)
		}
	})
}
