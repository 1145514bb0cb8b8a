package integration_test

import (
	"bytes"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A transaction changes all ranges at one of the reader's messages, and at each in turn.
func TestBatchReadsOfOneAllocationAreOneState(t *testing.T) {
	slow.Thorough(t)
	for _, c := range []struct {
		name    string
		size    uint64
		offsets []message.Addr
		length  int
	}{
		{"several replies", 8 << 20, []message.Addr{5<<20 + 3, 1, 2<<20 + 4095}, 600_001},
		{"several companies", 50 << 20, []message.Addr{49<<20 + 4093, 7, 25 << 20}, 8},
	} {
		testcluster.Subtest(t, c.name, func(t *testing.T) {
			cluster := testcluster.New(t, 3, testcluster.Companies(3))
			x := testcluster.Must[message.Allocation](t)(cluster.Heap().Malloc(t.Context(), c.size))
			// state returns bytes that differ by their position, and from those of the neighboring versions.
			state := func(version, i int) []byte {
				data := make([]byte, c.length)
				for at := range data {
					data[at] = byte(version + i + at%251)
				}
				return data
			}
			write := func(version int) {
				var tx client.Transaction
				for i, offset := range c.offsets {
					tx.Do = append(tx.Do, client.TxChange{Address: x.Address + offset, Data: state(version, i)})
				}
				if _, _, err := cluster.Heap().Transact(t.Context(), tx); err != nil {
					t.Error(err)
				}
			}

			reader := cluster.Dial(1)
			for at, written := 1, true; written; at++ {
				write(0)
				written = false
				turn := make(chan int, 1) // a mutex would stop the bubble's clock
				turn <- 1
				reader.SetTrace(func(client.Event) {
					seen := <-turn
					if seen == at {
						write(1)
						written = true
					}
					turn <- seen + 1
				})
				var reads []client.Range
				for _, offset := range c.offsets {
					reads = append(reads, client.Range{Address: x.Address + offset, Data: make([]byte, c.length)})
				}
				if err := reader.ReadBatchTogether(byname.Begin(t.Context(), x.Handle.Reference()), reads); err != nil {
					t.Fatal(err)
				}
				reader.SetTrace(nil)
				version := int(reads[0].Data[0])
				for i, r := range reads {
					if !bytes.Equal(r.Data, state(version, i)) {
						t.Fatalf("with a write at event %d, range %d is not from version %d, as the first byte is", at, i, version)
					}
				}
			}
		})
	}
}

func TestSmallBatchReadOfOneAllocationIsOneRequest(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		cluster := testcluster.Smoke(t, 3)
		x := testcluster.Must[message.Allocation](t)(cluster.Heap().Malloc(t.Context(), 1<<20))
		reader, ops := cluster.Dial(1), map[message.Op]bool{}
		reader.SetTrace(func(e client.Event) {
			if e.Message != nil {
				ops[e.Message.Op] = true
			}
		})
		reads := []client.Range{{Address: x.Address, Data: make([]byte, 8)}, {Address: x.Address + 100_000, Data: make([]byte, 8)}}
		err := reader.ReadBatchTogether(byname.Begin(t.Context(), x.Handle.Reference()), reads)
		if err != nil || !ops[message.GATHER] || ops[message.READ] || ops[message.DUMP] {
			t.Errorf("sent %v, %v", ops, err)
		}
	})
}
