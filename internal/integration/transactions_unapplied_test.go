package integration_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// startWithKey starts a node that has the key s/k. commit puts the key again, in a transaction that has committed at its home, but
// that the key's company has only prepared. That is the state in which a commit is acknowledged.
func startWithKey(t *testing.T) (ctx context.Context, h *client.Conn, commit func()) {
	ctx, c := startNode(t, 2)
	h = c.Dial(0)
	makeTable(ctx, t, h, "s")
	var put message.Message
	h.SetTrace(func(e client.Event) {
		if e.Message != nil && e.Message.Op == message.CHANGE {
			put = *e.Message
		}
	})
	check(t, tableStore(h.Heap, "s").put(ctx, "k"))
	h.SetTrace(nil)
	return ctx, h, func() {
		home, txn := 3-put.Company, message.Txn{Client: message.ClientID{1}, Seq: 1}
		prepare, decide := message.New(message.PREPARE), message.New(message.CHANGE)
		prepare.Txn, prepare.Value, prepare.Data = txn, uint64(home), put.Data
		markerCheck := testcluster.Must[[]message.Item](t)(message.ParseItems(put.Data))[0]
		decide.Txn, decide.Blocks, decide.Data = txn, []message.Block{{Company: put.Company}}, message.AppendItem(nil, &markerCheck)
		check(t, testcluster.Must[*message.Message](t)(h.RPC.Forward(ctx, put.Company, prepare)).Err())
		check(t, testcluster.Must[*message.Message](t)(h.RPC.Forward(ctx, home, decide)).Err())
	}
}

func TestRepeatedRemovalThatCompletesATransaction(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, h, commit := startWithKey(t)
		remove := func() error { return h.Idempotent(message.ClientID{2}).TableRemove(ctx, "s", "k", client.AnyVersion) }
		check(t, remove())
		commit()
		check(t, remove())
		if _, err := h.TableGet(ctx, "s", "k"); err != nil {
			t.Errorf("the repeated removal has removed the later value: %v", err)
		}
	})
}

func TestResumedWatchIncludesCommittedTransactions(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, h, commit := startWithKey(t)
		position := ""
		untilReady := func() (kinds []string) {
			for e, err := range h.WatchTable(ctx, "s", client.WatchOptions{Resume: position}) {
				check(t, err)
				if kinds = append(kinds, e.Kind); e.Kind == client.WatchReady {
					position = e.Position
					break
				}
			}
			return kinds
		}
		untilReady()
		commit()
		if got, want := untilReady(), []string{client.WatchPut, client.WatchReady}; !slices.Equal(got, want) {
			t.Errorf("the resumed watch sent %v, want %v", got, want)
		}
	})
}

// A client dies after it has reserved a block and prepared the transaction that takes it. The reservation cannot end before the
// transaction does, so it must not use up the leader's attempts.
func TestAbandonedTransactionThatAllocates(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		h := c.Dial(0)
		reserve, prepare := message.New(message.RESERVE), message.New(message.PREPARE)
		reserve.Txn, reserve.Size, reserve.Value = message.Txn{Client: message.ClientID{1}, Seq: 1}, 64, 1
		block := message.Item{Kind: message.TakeBlock, Of: reserve.Txn, Size: 64, Address: ok(h.RPC.Forward(ctx, 1, reserve))(t).Address}
		prepare.Txn, prepare.Value, prepare.Data = message.Txn{Client: message.ClientID{1}, Seq: 2}, 2, message.AppendItem(nil, &block)
		check(t, ok(h.RPC.Forward(ctx, 1, prepare))(t).Err())
		c.Wait("the release of the block", func() bool { return ok(h.Companies(ctx))(t)[1].Used == 0 })
	})
}

func TestListingInATransactionKeepsTheTTLOfAMovedKey(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		h := c.Dial(0)
		makeTable(ctx, t, h, "t")
		ok(h.TableIncrement(ctx, "t", "k", 1, time.Hour))(t)
		from := ok(h.TablePlace(ctx, "t", "k"))(t)
		move := sync.OnceFunc(func() { check(t, h.MoveSlots(ctx, "t", ok(h.Decided(ctx))(t).Table("t").SlotsOf(from), 3-from)) })
		check(t, h.Atomically(ctx, func(tx *client.Tx) error {
			ok(h.TableIncrement(tx, "t", "k", 1, 0))(t)
			move()
			rows, _, err := h.TableScan(tx, "t", client.TableQuery{Values: true})
			if len(rows) != 1 || rows[0].LeftMS == 0 {
				t.Errorf("listed %+v, %v; want one key with a TTL", rows, err)
			}
			return err
		}))
	})
}
