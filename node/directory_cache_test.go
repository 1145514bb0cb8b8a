package node_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/testing/bitflip"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A node repairs each of its copies of the directory by itself, although the epoch stays the same, and serves no damaged one.
func TestDamagedDirectoryIsRepaired(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1)
		h.ExpectDamage(0)
		n := h.Nodes[0]
		served := func() []byte {
			answer := make(chan *message.Message, 1)
			n.Handle(message.New(message.DIRECTORY), func(a *message.Message) { answer <- a })
			return (<-answer).Data
		}
		time.Sleep(time.Minute) // until the cluster is idle
		synctest.Wait()
		want := message.JSON(n.CachedDirectory())

		bitflip.Live(&n.CachedDirectory().Companies[1].Capacity, 1) // nobody has requested the JSON that repairs this
		if got := served(); !bytes.Equal(got, want) {
			t.Fatalf("after a flip in an idle node, it serves %s", got)
		}

		bitflip.Live(&served()[20], 1) // the reply shares its data with the cache
		if got := served(); !bytes.Equal(got, want) {
			t.Fatalf("after a flip in the JSON, the node serves %s", got)
		}

		bitflip.Live(&n.CachedDirectory().Epoch, 1<<40) // would keep out every later directory
		if got := served(); !bytes.Equal(got, want) {
			t.Fatalf("after a flip in the value, the node serves %s", got)
		}

		time.Sleep(10 * time.Second) // until the repaired copy has its JSON
		synctest.Wait()
		bitflip.Live(&n.CachedDirectory().Companies[1].Capacity, 1)
		h.Wait("the repair of the node's copy", func() bool { return bytes.Equal(message.JSON(n.CachedDirectory()), want) })

		ofClient := func() *message.Directory {
			return testcluster.Must[*message.Directory](t)(n.Heap().Directory(t.Context()))
		}
		own := ofClient()
		synctest.Wait()
		bitflip.Live(&own.Companies[1].Capacity, 1)
		h.Wait("the repair of the client's copy", func() bool { return bytes.Equal(message.JSON(ofClient()), want) })
	})
}
