package integration_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// longKeyPuts returns the request for a transaction whose keys alone exceed message.MaxData, and those keys.
func longKeyPuts() (request string, keys []string) {
	var puts []string
	for i := range 1100 {
		keys = append(keys, fmt.Sprintf("k%0990d", i))
		puts = append(puts, `{"put":{"table":"t","key":"`+keys[i]+`","value":1}}`)
	}
	return `POST /v1/transactions {"do":[` + strings.Join(puts, ",") + `]}`, keys
}

func additions(a message.Addr, n int) client.Transaction {
	return client.Transaction{Do: slices.Repeat([]client.TxChange{{Kind: client.TxAdd, Address: a, Delta: 1}}, n)}
}

func TestLargeTransactionsInOneCompany(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		api := testcluster.NewAPI(t, 1, testcluster.Packed, testcluster.Companies(2))
		ctx, h := t.Context(), api.Dial(0)
		api.Do(t, `PUT /v1/tables/t {"keys":"text","type":"int"}`)
		request, keys := longKeyPuts()
		first, again := api.Send(0, request, "Idempotency-Key: large"), api.Send(0, request, "Idempotency-Key: large")
		if first.Code != http.StatusOK || again.Body.String() != first.Body.String() { // the result is too large for the directory
			t.Fatalf("%.200s\nand then %.200s", first.Body, again.Body)
		}
		var readOnly client.Transaction
		for _, key := range keys {
			readOnly.If = append(readOnly.If, client.TxCheck{Table: "t", Key: key + "absent"})
		}
		_, _, err := h.Transact(ctx, readOnly)
		check(t, err)

		a := testcluster.Must[message.Allocation](t)(h.Malloc(ctx, 8)).Address
		_, _, err = h.Transact(ctx, additions(a, message.MaxTxItems+1))
		if message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), "guaranteed size is 16384") {
			t.Errorf("beyond the limit: %v", err)
		}
		_, _, err = h.Transact(ctx, additions(a, message.MaxTxItems))
		check(t, err)
	})
}

func TestTransactionFreesLargeBlocksInAnyCompany(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1, testcluster.Companies(2)).Heap()
		a := testcluster.Must[message.Allocation](t)(h.Malloc(t.Context(), 20<<20))
		b := testcluster.Must[message.Allocation](t)(h.Malloc(t.Context(), 20<<20))
		err := h.Atomically(t.Context(), func(tx *client.Tx) error {
			check(t, tx.Free(a.Address))
			return tx.Free(b.Address)
		})
		check(t, err)
	})
}
