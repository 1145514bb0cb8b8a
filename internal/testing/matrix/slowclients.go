package matrix

import (
	"bytes"
	"context"
	cryptorand "crypto/rand"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// The speeds of slow links, in Mbit/s. A broad one carries a megabyte within the timeout of the workloads.
var (
	allLinks   = []int{1, 8, 20, 50}
	broadLinks = allLinks[1:]
)

// hasNarrowLinks reports whether some of the workloads' clients may be behind a link that is not broad.
func (w world) hasNarrowLinks() bool { return slices.Equal(w.clientLinks, allLinks) }

// drawLink chooses a slow link for a client, with one of the given speeds.
func drawLink(dice *rand.Rand, megabits []int) memnet.Link {
	const megabit = 125_000 // bytes a second
	return memnet.Link{
		Bandwidth: oneOf(dice, megabits...) * megabit,
		Burst:     oneOf(dice, 1500, 16<<10, 32<<10), // a packet, a TLS record, the buffer of a port forward
		Delay:     oneOf[time.Duration](dice, 0, 2, 10) * time.Millisecond,
	}
}

// clientOptions returns the options of a new client of the workloads. In a world with slow clients, every second one is behind a
// link of its own.
func (w world) clientOptions(c *testcluster.Cluster, dice *rand.Rand) client.Options {
	o := c.Options()
	if len(w.clientLinks) > 0 && dice.IntN(2) == 0 {
		o.Dial = c.Network.NewHostBehind(drawLink(dice, w.clientLinks)).Dial
	}
	return o
}

// dialBehind connects a client from a new host behind a link.
func (r *run) dialBehind(link memnet.Link) (conn *client.Conn, host *memnet.Host) {
	host = r.Network.NewHostBehind(link)
	o := r.Options()
	o.Dial = host.Dial
	r.await("connect over the slow link", func(ctx context.Context) (err error) {
		conn, err = client.DialWith(ctx, r.Address(r.running()[0]), o)
		return err
	})
	return conn, host
}

// slowClient has a client behind a slow link write a few seconds' worth of data, and read it back. It must not flood the link.
func slowClient(r *run) {
	link := drawLink(r.dice, allLinks)
	r.fault("a client is behind the link %+v", link)
	r.calm() // ends the background faults, because a lost reply justifies a copy

	conn, host := r.dialBehind(link)
	defer conn.Close()

	data := make([]byte, min(3*link.Bandwidth, 2<<20))
	_, _ = cryptorand.Read(data) // it cannot fail
	var block message.Allocation
	r.await("allocate for the slow client", func(ctx context.Context) (err error) {
		block, err = r.admin.Malloc(ctx, uint64(len(data)))
		return err
	})
	defer r.free(block.Address)

	// transfer repeats a step until it succeeds, and checks how much the successful one has sent.
	transfer := func(what string, step func(context.Context) error) {
		const maxCopies = 3 // an ordinary fault may change the leader, and then the data must go to the new one
		r.operate(what, func(ctx context.Context) error {
			upBefore, downBefore := host.Carried()
			err := step(ctx)
			up, down := host.Carried()
			carried := max(up-upBefore, down-downBefore)
			if err == nil && carried > maxCopies*len(data)*11/10 {
				r.fail(history.Defect, "%s: %d bytes crossed the link, want at most %d copies of %d",
					what, carried, maxCopies, len(data))
			}
			return err
		})
	}
	transfer("write over the slow link", func(ctx context.Context) error {
		_, err := conn.WriteAt(ctx, data, block.Address)
		return err
	})
	got := make([]byte, len(data))
	transfer("read over the slow link", func(ctx context.Context) error { return conn.ReadAt(ctx, got, block.Address) })
	if !bytes.Equal(got, data) {
		r.fail(history.Defect, "the slow client has read other bytes at %s than it wrote", block.Address)
	}
}
