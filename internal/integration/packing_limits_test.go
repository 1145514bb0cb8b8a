package integration_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// The tests in this file check PACKING4: what fitted into the five companies of one host fits into the one that takes their data.

// onFiveLocalNodes runs a test on a cluster like that of `./run.sh 5`.
func onFiveLocalNodes(t *testing.T, test func(*testing.T, *testcluster.Cluster, *client.Conn), options ...testcluster.Option) {
	onLocalNodes(t, 5, test, options...)
}

func onLocalNodes(t *testing.T, n int, test func(*testing.T, *testcluster.Cluster, *client.Conn), options ...testcluster.Option) {
	ampleMemory := func(s *message.Settings) { s.Memory = 3 << 30 }
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, testcluster.Config{
			Nodes:   n,
			Options: append([]testcluster.Option{testcluster.Packed, ampleMemory}, options...),
			Node:    func(cfg *node.Config) { cfg.Hosts = slices.Repeat([]string{"one"}, n) },
		})
		test(t, c, c.Dial(0))
	})
}

func TestPackedCompanyTakesTheBytesOfFiveTransactions(t *testing.T) {
	slow.Skip(t)
	onFiveLocalNodes(t, func(t *testing.T, c *testcluster.Cluster, h *client.Conn) {
		ctx := t.Context()
		data := bytes.Repeat([]byte("x"), 1_000_000)
		var writes client.Transaction
		for range 20 {
			a := ok(h.Malloc(ctx, uint64(len(data))))(t).Address
			writes.Do = append(writes.Do, client.TxChange{Address: a, Data: data})
		}
		_, _, err := h.Transact(ctx, writes)
		check(t, err)

		got := make([]byte, len(data))
		check(t, h.ReadAt(ctx, got, writes.Do[19].Address))
		if !bytes.Equal(got, data) {
			t.Error("the last block does not have the bytes that the transaction wrote")
		}

		writes.Do = append(writes.Do, writes.Do[0])
		if _, _, err := h.Transact(ctx, writes); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("a transaction of 21 MB returned %v, want InvalidArgument", err)
		}
	})
}

func TestPackedCompanyTakesTheItemsOfFiveTransactions(t *testing.T) {
	slow.Thorough(t)
	onFiveLocalNodes(t, func(t *testing.T, c *testcluster.Cluster, h *client.Conn) {
		ctx := t.Context()
		var adds client.Transaction
		for range 5 {
			a := ok(h.Malloc(ctx, 8))(t).Address
			adds.Do = append(adds.Do, additions(a, message.MaxTxItems).Do...)
		}
		_, _, err := h.Transact(ctx, adds)
		check(t, err)

		ok(h.MakeTable(ctx, message.Table{Name: "t", Key: "text", Types: []json.RawMessage{[]byte(`"int"`)}}))(t)
		var puts client.Transaction
		for i := range 2 * message.MaxTxItems {
			puts.Do = append(puts.Do, client.TxChange{Kind: client.TxPut, Table: "t", Key: fmt.Sprint(i), Data: []byte("1")})
		}
		_, _, err = h.Transact(ctx, puts)
		check(t, err)
	})
}

// The keys exceed the capacity of the company in which their table starts.
func TestTransactionLargerThanItsPackedCompany(t *testing.T) {
	slow.Thorough(t)
	onFiveLocalNodes(t, func(t *testing.T, c *testcluster.Cluster, h *client.Conn) {
		putMegabytes(t, h, 15)
	}, func(s *message.Settings) { s.Memory = 36 << 20 })
}

// putMegabytes creates a table, and fills it with many small values in one transaction.
func putMegabytes(t *testing.T, h *client.Conn, megabytes int) {
	t.Helper()
	ok(h.MakeTable(t.Context(), message.Table{Name: "t", Key: "text", Types: []json.RawMessage{[]byte(`"text"`)}}))(t)
	value := message.JSON(strings.Repeat("x", 4000))
	var puts client.Transaction
	for i := range megabytes * 250 {
		puts.Do = append(puts.Do, client.TxChange{Kind: client.TxPut, Table: "t", Key: fmt.Sprint(i), Data: value})
	}
	if _, _, err := h.Transact(t.Context(), puts); err != nil {
		t.Errorf("a transaction that puts %d MB failed, want it to fit: %v", megabytes, err)
	}
}

// The test lowers the number of clients that a company remembers. Only the leader's entries can tell it its weight.
func TestPackedCompanyRemembersTheRepliesOfFive(t *testing.T) {
	const remembered = 8
	onFiveLocalNodes(t, func(t *testing.T, c *testcluster.Cluster, h *client.Conn) {
		a := ok(h.Malloc(t.Context(), 8))(t).Address
		add := func(key byte) uint64 {
			return ok(h.Idempotent(message.ClientID{1, key}).FetchAdd(t.Context(), a, 1))(t)
		}
		first := add(0)
		for key := range byte(4 * remembered) {
			add(1 + key)
		}
		if again := add(0); again != first {
			t.Errorf("the retry returned %d, want %d", again, first)
		}
	}, func(s *message.Settings) { s.Thresholds.RetryRecords = remembered })
}
