package integration_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
	"dmalloc/repl"
)

const (
	megabit = 125_000 // bytes a second
	packet  = 1500
)

// slowRoute is how a client behind a slow link reaches the nodes.
type slowRoute struct {
	name    string
	burst   int  // see memnet.Link
	forward bool // through a port forward to one node, which relays
	tls     bool
}

var (
	directRoute = slowRoute{name: "direct", burst: packet}
	slowRoutes  = []slowRoute{
		directRoute,
		{name: "TLS", burst: packet, tls: true},
		{name: "port forward", burst: 32 << 10, forward: true},
	}
)

// slowClient is a client behind a slow link, with a cluster of three nodes.
type slowClient struct {
	*testcluster.Cluster
	conn *client.Conn
	fast *client.Conn // another client, on the cluster's own network
	host *memnet.Host
	link memnet.Link
}

func newSlowClient(t *testing.T, route slowRoute, bandwidth, companies int) *slowClient {
	slow.Skip(t)
	load := func(certs.Role) *certs.Config { return nil }
	if route.tls {
		dir := t.TempDir()
		check(t, certs.Make(dir, []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}, 3))
		load = func(name certs.Role) *certs.Config { return testcluster.Must[*certs.Config](t)(certs.Load(dir, name)) }
	}
	c := &slowClient{link: memnet.Link{Bandwidth: bandwidth, Burst: route.burst, Delay: 10 * time.Millisecond}}
	c.Cluster = testcluster.Start(t, testcluster.Config{
		Nodes:   3,
		Options: []testcluster.Option{testcluster.Companies(companies), func(s *message.Settings) { s.Memory = 256 << 20 }},
		Node:    func(cfg *node.Config) { cfg.Certs = load(certs.Node(cfg.ID)) },
	})

	address, o := c.Address(0), c.Options()
	o.Certs = load(certs.Client)
	c.fast = c.DialWith(address, o)

	c.host = c.Network.NewHostBehind(c.link)
	o.Dial = c.host.Dial
	if route.forward {
		entry, _, _ := net.SplitHostPort(c.Address((c.leader(1) + 1) % 3))
		address = testcluster.BalancerAddress
		o = testcluster.Balancer{Sticky: true, Hosts: func() []string { return []string{entry} }}.Hide(o)
	}
	c.conn = c.DialWith(address, o)
	return c
}

// leader returns the node that leads a company.
func (c *slowClient) leader(company message.CompanyID) (id message.NodeID) {
	c.Wait("a leader", func() bool {
		for _, r := range c.Any().Status().Replicas {
			if r.Company == company && r.Leader != nil {
				id = *r.Leader
				return true
			}
		}
		return false
	})
	return id
}

// shell runs a command with the default timeout.
func (c *slowClient) shell(format string, args ...any) {
	c.T.Helper()
	var said shellBuffer
	line := fmt.Sprintf(format, args...)
	o := repl.Options{Heap: c.conn.Heap, Commands: []string{line}, In: strings.NewReader(""), Out: io.Discard, Err: &said}
	if status := repl.Run(c.T.Context(), o); status != repl.ExitOK {
		c.T.Errorf("%s failed, want success: %s", line, said.take())
	}
}

// measure runs f, and returns how long it took, and how many bytes crossed the link in the busier direction.
func (c *slowClient) measure(f func()) (took time.Duration, carried int) {
	begin := time.Now()
	upBefore, downBefore := c.host.Carried()
	f()
	took = time.Since(begin)

	time.Sleep(time.Second) // copies may still be queued
	up, down := c.host.Carried()
	return took, max(up-upBefore, down-downBefore)
}

// share returns the fraction of the link's speed that a transfer has reached.
func (c *slowClient) share(size int, took time.Duration) float64 {
	return float64(size) / took.Seconds() / float64(c.link.Bandwidth)
}

// expectEfficient checks that f moves size bytes at 85% of the link's speed, and sends each of them about once.
func (c *slowClient) expectEfficient(what string, size int, f func()) {
	c.T.Helper()
	took, carried := c.measure(f)
	speed := c.share(size, took)
	copies := float64(carried) / float64(size)
	c.T.Logf("%s: %.0f%% of the link, %.2f copies, %v", what, 100*speed, copies, took.Round(time.Millisecond))
	if speed < 0.85 || copies > 1.05 {
		c.T.Errorf("%s reached %.0f%% of the link and sent %.2f copies, want at least 85%% and at most 1.05", what, 100*speed, copies)
	}
}

// allocate returns an allocation of which the slow client knows nothing, not even the leader.
func (c *slowClient) allocate(size int) message.Addr {
	return testcluster.Must[message.Allocation](c.T)(c.fast.Malloc(c.T.Context(), uint64(size))).Address
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b)
	return b
}

// onSlowLinks runs a test for each route and speed.
func onSlowLinks(t *testing.T, companies int, test func(*testing.T, *slowClient)) {
	for _, route := range slowRoutes {
		for _, megabits := range []int{1, 8, 20, 50} {
			testcluster.Subtest(t, fmt.Sprintf("%s at %d Mbit", route.name, megabits), func(t *testing.T) {
				test(t, newSlowClient(t, route, megabits*megabit, companies))
			})
		}
	}
}

// size returns how many bytes a test transfers: enough for a few seconds, and for a queue of several pieces.
func (c *slowClient) size() int { return min(max(3_000_000, 6*c.link.Bandwidth), 16_000_000) }

func TestSlowClientCopiesFiles(t *testing.T) {
	slow.Thorough(t)
	onSlowLinks(t, 1, func(t *testing.T, c *slowClient) {
		data := randomBytes(c.size())
		at := c.allocate(len(data))
		in, out := filepath.Join(t.TempDir(), "in"), filepath.Join(t.TempDir(), "out")
		check(t, os.WriteFile(in, data, 0o600))

		c.expectEfficient("w", len(data), func() { c.shell("w %s %q", at, in) })
		c.expectEfficient("r", len(data), func() { c.shell("r %s %q", at, out) })
		if got, _ := os.ReadFile(out); !bytes.Equal(got, data) {
			t.Errorf("read %d bytes that differ from the %d that were written", len(got), len(data))
		}
	})
}

// Short rows are much longer in messages than in the file, so this test asks only that the link is busy with them.
func TestSlowClientImportsShortRows(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		const rows, maxRowBytes = 150_000, 80
		c := newSlowClient(t, directRoute, 20*megabit, 1)
		file := []byte("key,value\n")
		for i := range rows {
			file = fmt.Appendf(file, "k%07d,x%x\n", i, randomBytes(5))
		}
		in := filepath.Join(t.TempDir(), "in.csv")
		check(t, os.WriteFile(in, file, 0o600))

		took, carried := c.measure(func() { c.shell("kv import t %q --create", in) })
		busy := c.share(carried, took)
		t.Logf("%.0f%% of the link, %d bytes for each row of %d", 100*busy, carried/rows, len(file)/rows)
		if busy < 0.85 || carried > rows*maxRowBytes {
			t.Errorf("the import used %.0f%% of the link, and %d bytes for each row; want at least 85%% and at most %d",
				100*busy, carried/rows, maxRowBytes)
		}
	})
}

// growDirectory adds tables until the directory takes longer to cross 1 Mbit/s than a node may be silent. It returns its
// epoch and its size.
func (c *slowClient) growDirectory() (epoch uint64, size int) {
	for i := 0; size < 20_000; i++ {
		o := repl.Options{Heap: c.fast.Heap, In: strings.NewReader(""), Out: io.Discard, Err: io.Discard}
		o.Commands = []string{fmt.Sprintf("kv table %s%d text text", strings.Repeat("t", message.MaxNameLen-4), i)}
		if status := repl.Run(c.T.Context(), o); status != repl.ExitOK {
			c.T.Fatalf("%s failed, want success", o.Commands)
		}
		d := testcluster.Must[*message.Directory](c.T)(c.fast.Decided(c.T.Context()))
		epoch, size = d.Epoch, len(message.JSON(d))
	}
	time.Sleep(time.Second) // until all nodes have it
	return epoch, size
}

// Every late request refreshes the directory. Together they must fetch it once, even if none of them can wait for it.
func TestSlowClientFetchesDirectoryOnce(t *testing.T) {
	slow.Thorough(t)
	for _, route := range slowRoutes {
		for _, patience := range []time.Duration{time.Minute, 50 * time.Millisecond} {
			testcluster.Subtest(t, fmt.Sprint(route.name, " for ", patience), func(t *testing.T) {
				c := newSlowClient(t, route, megabit, 1)
				epoch, size := c.growDirectory()
				calls := max(1, int(2*time.Second/patience))
				refresh := func(struct{}) error {
					for range calls {
						ctx, cancel := context.WithTimeout(t.Context(), patience)
						d, _ := c.conn.Directory(ctx) // it returns the cached one with an error
						cancel()
						if d.Epoch >= epoch {
							return nil
						}
					}
					return fmt.Errorf("the client lacks epoch %d after %d refreshes, want it known", epoch, calls)
				}

				_, carried := c.measure(func() { check(t, wait.Each(make([]struct{}, 20), refresh)) })
				copies, maxCopies := float64(carried)/float64(size), 1.2
				if route.forward || route.tls { // the first burst takes so long that the client connects to a second node
					maxCopies *= 2
				}
				t.Logf("%.2f copies", copies)
				if copies > maxCopies {
					t.Errorf("the client received %.2f copies of the directory, want at most %.1f", copies, maxCopies)
				}
			})
		}
	}
}

// The write takes several times as long as a replica may be silent before its request is repeated.
func TestSlowClientWritesRegisterOnce(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const replicas = 3
		c := newSlowClient(t, directRoute, megabit, 1)
		value := randomBytes(60_000)
		_, carried := c.measure(func() {
			_, err := c.conn.WriteRegister(t.Context(), 1, value)
			check(t, err)
		})
		if carried > replicas*len(value)*105/100 {
			t.Errorf("the write sent %d bytes, want about %d for each of %d replicas", carried, len(value), replicas)
		}
	})
}

// No frame is slow here. The queue is long because it has many, and the companies' connections compete for the link.
func TestSlowClientWithManyShortRequests(t *testing.T) {
	slow.Thorough(t)
	const workers, rounds, size = 200, 3, 4000
	for _, route := range slowRoutes {
		testcluster.Subtest(t, route.name, func(t *testing.T) {
			c := newSlowClient(t, route, megabit, 3)
			var places []message.Addr
			for range workers {
				places = append(places, testcluster.Must[message.Allocation](t)(c.conn.Malloc(t.Context(), size)).Address)
			}
			all := func(do func(p []byte, a message.Addr) error) {
				check(t, wait.Each(places, func(a message.Addr) (err error) {
					for i := 0; i < rounds && err == nil; i++ {
						err = do(make([]byte, size), a)
					}
					return err
				}))
			}

			for what, do := range map[string]func(p []byte, a message.Addr) error{
				"reads":  func(p []byte, a message.Addr) error { return c.conn.ReadAt(t.Context(), p, a) },
				"writes": func(p []byte, a message.Addr) error { _, err := c.conn.WriteAt(t.Context(), p, a); return err },
			} {
				_, carried := c.measure(func() { all(do) })
				copies := float64(carried) / (workers * rounds * size)
				t.Logf("%s: %.2f copies", what, copies)
				if copies > 1.15 { // the headers count
					t.Errorf("%s sent %.2f copies, want at most 1.15", what, copies)
				}
			}
		})
	}
}

// A client that does not know the leader must not find it by sending its data to every owner.
func TestSlowClientFindsLeaderFirst(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newSlowClient(t, directRoute, megabit, 3)
		for range 3 { // one in each company
			data := randomBytes(message.MaxData)
			at := c.allocate(len(data))
			c.expectEfficient("a write", len(data), func() { testcluster.Must[uint64](t)(c.conn.WriteAt(t.Context(), data, at)) })
		}
	})
}

// The leader freezes in the middle of a write. The client must send the data once more, to the new leader, and nothing to the
// others.
func TestSlowClientLeavesSilentLeader(t *testing.T) {
	for _, route := range slowRoutes {
		testcluster.Subtest(t, route.name, func(t *testing.T) {
			c := newSlowClient(t, route, 8*megabit, 1)
			data := randomBytes(message.MaxData)
			at := c.allocate(len(data))
			leader := c.Host(c.leader(1))
			defer leader.Stall(false)
			time.AfterFunc(500*time.Millisecond, func() { leader.Stall(true) })

			took, carried := c.measure(func() { testcluster.Must[uint64](t)(c.conn.WriteAt(t.Context(), data, at)) })
			t.Logf("%v, %d bytes", took, carried)
			if took > 4*time.Second || carried > 21*len(data)/10 {
				t.Errorf("the write took %v and sent %d bytes, want at most 4s and two copies of %d", took, carried, len(data))
			}
		})
	}
}

// A reply that is really lost is still recovered, although other requests keep the link busy.
func TestSlowClientRecoversLostReplies(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newSlowClient(t, directRoute, 8*megabit, 1)
		busy, counter := c.allocate(message.MaxData), c.allocate(8)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		var readers sync.WaitGroup
		defer readers.Wait()
		defer cancel()
		for range 2 {
			readers.Go(func() {
				for c.conn.ReadAt(ctx, make([]byte, message.MaxData/4), busy) == nil {
				}
			})
		}

		c.Nodes[c.leader(1)].SetFaults(faults.View{DropReplies: 0.5})
		for i := range uint64(10) {
			if old, err := c.conn.FetchAdd(ctx, counter, 1); err != nil || old != i {
				t.Fatalf("FetchAdd = %d, %v; want %d", old, err, i)
			}
		}
	})
}

// Only moving bytes renew the shell's timeout, so a write to a cluster that has stopped still fails soon.
func TestSlowClientTimesOutWithoutProgress(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newSlowClient(t, directRoute, megabit, 1)
		data := randomBytes(message.MaxData)
		at := c.allocate(len(data))
		const moving, timeout = 7 * time.Second, 5 * time.Second
		defer c.host.Stall(false)
		time.AfterFunc(moving, func() { c.host.Stall(true) })

		ctx, cancel := wait.WithIdleTimeout(t.Context(), timeout)
		defer cancel()
		begin := time.Now()
		_, err := c.conn.WriteAt(ctx, data, at)
		took := time.Since(begin)
		if message.CodeOf(err) != message.Unavailable || took < moving+timeout || took > moving+timeout+3*time.Second {
			t.Errorf("WriteAt = %v after %v, want Unavailable soon after %v", err, took, moving+timeout)
		}
	})
}

// The event takes longer to arrive than a poll may normally last.
func TestSlowClientWatchesLargeValues(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newSlowClient(t, directRoute, megabit, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c.shell("kv table t text text")

		value := fmt.Appendf(nil, `"%x"`, randomBytes(300_000))
		c.expectEfficient("the watch", len(value), func() {
			for event, err := range c.conn.WatchTable(ctx, "t", tables.WatchOptions{}) {
				check(t, err)
				switch event.Kind {
				case tables.WatchReady:
					testcluster.Must[client.TableRow](t)(c.fast.TablePut(ctx, "t", "k", value, client.AnyVersion))
				case tables.WatchPut:
					return
				}
			}
		})
	})
}

// Tolerating slow links must not delay a failover on a fast one: the client leaves a silent leader after 120 ms, whatever it
// writes.
func TestClientLeavesSilentLeaderInTime(t *testing.T) {
	for _, size := range []int{8, 64 << 10, message.MaxData} {
		testcluster.Subtest(t, fmt.Sprint(size, " bytes"), func(t *testing.T) {
			c := newSlowClient(t, directRoute, megabit, 1)
			at, data := c.allocate(size), randomBytes(size)
			testcluster.Must[uint64](t)(c.fast.WriteAt(t.Context(), data, at))
			old := c.leader(1)
			check(t, c.conn.Lead(t.Context(), 1, (old+1)%3))
			time.Sleep(time.Second)
			c.Host(old).Stall(true)
			defer c.Host(old).Stall(false)

			begin := time.Now()
			testcluster.Must[uint64](t)(c.fast.WriteAt(t.Context(), data, at))
			t.Log(time.Since(begin))
			if took := time.Since(begin); took > 125*time.Millisecond {
				t.Errorf("the write took %v, want 120ms and a few round trips", took)
			}
		})
	}
}
