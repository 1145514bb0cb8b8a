//go:build long

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// The data on a stage.
const (
	newsTable    = "news" // has the key that the programs watch
	newsKey      = "today"
	newsDocument = "pages/news"
	countsTable  = "counts" // has a counter under the name of each program
	valuesTable  = "values" // has the last value that each program has written
	loadBlock    = "load"   // is what a load reads and writes
)

// loadBlockSize has room for the threads of any load.
const loadBlockSize = 4_000_000

// The bytes that the router's queue holds. At 1 Mbit/s, they take 0.2 s and 12 s.
const (
	shortQueue = 29_000
	longQueue  = 1_500_000 // Linux's default of 1,000 packets
)

// The ports of every node. A balancer has others, so that no client takes it for a node.
const (
	stageMessagePort = "7000"
	stageHTTPPort    = "8000"
)

// stage is the cluster of one scenario, with a server for each node, and the programs that use it.
type stage struct {
	*site
	scenario scenario
	nodes    []*server
	programs []program
	observer *client.Conn // runs on the last node's server, so that the programs' link does not affect it

	publicURL         string       // of the browser's balancer, if there is one
	spreadConnections atomic.Bool  // the balancers use all nodes in turn, and not only node 0
	stalls            atomic.Int64 // the balancers forward only on connections that they have accepted since this last changed
}

// addRouter puts a router between the test process and the site's bridge, which throttle can slow down in both directions. A queue
// on the sender's own machine would not do, because the kernel keeps that one short.
//
// Both directions use CUBIC, whatever this machine's default is. It is Linux's default, and unlike BBR it fills any queue.
func (s *site) addRouter() {
	s.sh(`ip netns add router
		ip netns exec router sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
		ip link add uplink type veth peer name programs netns router
		ip link add downlink type veth peer name nodes netns router
		ip link set downlink master br0 up
		ip -n router address add 10.78.0.2/24 dev nodes
		ip -n router address add 10.78.0.2 peer 10.78.0.1 dev programs
		ip -n router link set nodes up
		ip -n router link set programs up

		ip address del 10.78.0.1/24 dev br0
		ip address add 10.78.0.1 peer 10.78.0.2 dev uplink
		ip link set uplink up
		ip route add 10.78.0.0/24 via 10.78.0.2 congctl cubic`)
}

// newStage starts a cluster, which lasts as long as t. A site can have several stages, one after the other.
func newStage(t *testing.T, where *site, c scenario) *stage {
	outer := where.t
	where.t = t
	t.Cleanup(func() { where.t = outer })

	s := &stage{site: where, scenario: c}
	var all []int
	for i := range c.zones {
		v := s.newServer(fmt.Sprint("node", i))
		v.install("/usr/local/bin/dmalloc")
		s.sh("ip -n $1 route add 10.78.0.1 via 10.78.0.2 congctl cubic", v.link)
		s.nodes = append(s.nodes, v)
		all = append(all, i)
	}
	if c.balanced {
		s.publicURL = "http://" + s.balancer(stageHTTPPort)
	}
	t.Cleanup(func() { s.kill(all...) })
	s.boot(all...)

	last := s.nodes[len(s.nodes)-1]
	s.output(last.command("dmalloc", "status", "--connect", last.ip+":"+stageMessagePort, "--wait", "90s"))
	s.shell("kv table news text text; kv table values text text; kv table counts text int; ns add pages")
	s.shell(fmt.Sprintf("m %d as %s; lead all 0", loadBlockSize, loadBlock))

	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return dialFrom(last.link)(ctx, "tcp", address)
	}
	var err error
	s.observer, err = client.DialWith(t.Context(), last.ip+":"+stageMessagePort, client.Options{Dial: dial})
	s.check(err)
	t.Cleanup(func() { _ = s.observer.Close() })
	return s
}

// addresses returns the addresses of all nodes at a port, in order.
func (s *stage) addresses(port string) []string {
	var all []string
	for _, v := range s.nodes {
		all = append(all, net.JoinHostPort(v.ip, port))
	}
	return all
}

// entrance returns the list of addresses with which a program connects. Each program gets a balancer of its own, so that the others
// do not affect which node is next.
func (s *stage) entrance(port string) string {
	if s.scenario.balanced {
		return s.balancer(port)
	}
	return strings.Join(s.addresses(port), ",")
}

// shell runs commands on the last node's server. All must succeed.
func (s *stage) shell(commands string) {
	s.t.Helper()
	last := s.nodes[len(s.nodes)-1]
	s.output(last.command("dmalloc", "shell", "--connect", last.ip+":"+stageMessagePort, "--timeout", "90s", "-y", "-e", "-c", commands))
}

// boot starts nodes, without waiting for them.
func (s *stage) boot(nodes ...int) {
	for _, i := range nodes {
		v := s.nodes[i]
		args := []string{
			"dmalloc", "node", "--insecure", "--drills",
			"--peers", strings.Join(s.addresses(stageMessagePort), ","),
			"--listen", v.ip + ":" + stageMessagePort,
			"--http", v.ip + ":" + stageHTTPPort,
			"--zone", s.scenario.zones[i : i+1],
			"--data", "/var/lib/dmalloc",
		}
		if s.publicURL != "" {
			args = append(args, "--public-url", s.publicURL)
		}
		v.start(v.command(args...))
	}
}

// kill kills those of the nodes that run. Their servers then refuse connections.
func (s *stage) kill(nodes ...int) {
	for _, i := range nodes {
		if s.nodes[i].running() {
			s.nodes[i].stop(syscall.SIGKILL)
		}
	}
}

// powerOff makes the servers of nodes silent: they neither refuse nor close a connection.
func (s *stage) powerOff(nodes ...int) {
	for _, i := range nodes {
		// Without a permanent entry, the router would soon report the server as unreachable, which many networks do not.
		v := s.nodes[i]
		s.sh("ip -n router neighbour replace $1 dev nodes nud permanent lladdr $2", v.ip, v.mac)
	}
	for _, i := range nodes {
		s.nodes[i].connect(false)
	}
	s.kill(nodes...)
}

// cutOff separates nodes from all other nodes. The programs still reach both sides.
func (s *stage) cutOff(nodes ...int) {
	for _, i := range nodes {
		for j, other := range s.nodes {
			if !slices.Contains(nodes, j) {
				v := s.nodes[i]
				s.sh("ip -n $1 route add blackhole $4; ip -n $3 route add blackhole $2", v.link, v.ip, other.link, other.ip)
			}
		}
	}
}

// throttle limits each direction of the link that the programs share to 1 Mbit/s, with one queue for all connections.
func (s *stage) throttle(queueBytes int) {
	s.sh(`for link in programs nodes; do tc -n router qdisc add dev $link root tbf rate 1mbit burst 4kb limit $1; done`, fmt.Sprint(queueBytes))
	s.t.Cleanup(func() { s.sh(`for link in programs nodes; do tc -n router qdisc del dev $link root; done`) })
}

// bytesSent returns how much the router has passed on from the programs to the nodes, including the headers of packets.
func (s *stage) bytesSent() int {
	count, err := strconv.Atoi(strings.TrimSpace(s.sh("ip netns exec router cat /sys/class/net/nodes/statistics/tx_bytes")))
	s.check(err)
	return count
}

// stallConnections makes the balancers stop forwarding on their open connections, without closing them. New ones work.
func (s *stage) stallConnections() { s.stalls.Add(1) }

// balancer starts a TCP load balancer for a port of the nodes, and returns its address. It has no health checks: a node that is cut
// off would pass them, and it takes them some time to notice one that is silent.
func (s *stage) balancer(port string) string {
	listener, err := net.Listen("tcp", "10.78.0.1:0")
	s.check(err)
	ctx := s.t.Context()
	var tasks sync.WaitGroup
	s.t.Cleanup(func() {
		_ = listener.Close()
		tasks.Wait()
	})

	nodes := s.addresses(port)
	tasks.Go(func() {
		for turn := 0; ; {
			front, err := listener.Accept()
			if err != nil {
				return
			}
			node := nodes[turn%len(nodes)]
			if s.spreadConnections.Load() {
				turn++
			}
			tasks.Go(func() { s.forwardConnection(ctx, front, node) })
		}
	})
	return listener.Addr().String()
}

// forwardConnection joins a connection to a new one to an address, until either of them or ctx ends.
func (s *stage) forwardConnection(ctx context.Context, front net.Conn, address string) {
	defer front.Close()
	stalls := s.stalls.Load()
	stalled := func() bool { return s.stalls.Load() != stalls }
	back, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}

	ctx, end := context.WithCancel(ctx)
	defer end()
	var directions sync.WaitGroup
	for from, to := range map[net.Conn]net.Conn{front: back, back: front} {
		directions.Go(func() {
			_, _ = io.Copy(stallingWriter{to, stalled}, from) // the peers notice any failure
			if !stalled() {
				end()
			}
		})
	}
	<-ctx.Done()
	_ = front.Close()
	_ = back.Close()
	directions.Wait()
}

// stallingWriter passes nothing on once it has stalled.
type stallingWriter struct {
	to      io.Writer
	stalled func() bool
}

func (w stallingWriter) Write(p []byte) (int, error) {
	if w.stalled() {
		return 0, io.ErrNoProgress
	}
	return w.to.Write(p)
}

// publish sets the key and the document that the programs watch to a text of this size.
func (s *stage) publish(size int) {
	text := strings.Repeat("n", size)
	body := message.JSON(map[string]string{"text": text})
	page := &client.Document{Entries: []client.DocumentEntry{{ID: newsKey, Body: body}}}
	s.observe("the publication of news", func(ctx context.Context) error {
		keyErr := client.TableOf[string, string](s.observer.Heap, newsTable).Put(ctx, newsKey, text)
		_, pageErr := s.observer.PutDocument(ctx, newsDocument, page, client.AnyVersion)
		return errors.Join(keyErr, pageErr)
	})
}

// observe repeats a request of the observer until it succeeds.
func (s *stage) observe(what string, request func(context.Context) error) {
	s.t.Helper()
	s.await(what, func() error {
		ctx, cancel := context.WithTimeout(s.t.Context(), pagePatience)
		defer cancel()
		return request(ctx)
	})
}

// applied returns how many changes of a program the cluster has applied.
func (s *stage) applied(p program) (n int) {
	s.observe("the changes of "+p.name(), func(ctx context.Context) (err error) {
		n, err = p.applied(ctx, s.observer.Heap)
		return err
	})
	return n
}

// report returns what a program knows, and ends the test if one of its calls has failed.
func (s *stage) report(p program) programReport {
	s.t.Helper()
	r := p.report()
	if r.Error != "" {
		s.t.Fatalf("%s has failed: %s", p.name(), r.Error)
	}
	return r
}

func (s *stage) beginChanges(size int) {
	for _, p := range s.programs {
		p.beginChange(size)
	}
}

func (s *stage) beginLoads(l load) {
	for _, p := range s.programs {
		p.beginLoad(l)
	}
}

// awaitAll waits until all programs meet a condition at once.
func (s *stage) awaitAll(what string, condition func(*stage, program) error) {
	s.t.Helper()
	s.await(what, func() (unmet error) {
		for _, p := range s.programs {
			if err := condition(s, p); err != nil {
				unmet = errors.Join(unmet, fmt.Errorf("%s: %w", p.name(), err))
			}
		}
		return unmet
	})
}

// awaitRenewals waits until each program that has a lock has renewed it twice. The first may have been under way already.
func (s *stage) awaitRenewals() {
	s.t.Helper()
	last := map[program]client.LockInfo{}
	renewals := map[program]int{}
	s.awaitAll("the renewal of the locks", func(s *stage, p program) error {
		r := s.report(p)
		if !r.HasLock {
			return nil
		}
		if !r.Held {
			s.t.Fatalf("%s has lost its lock, want it kept", p.name())
		}

		lock, err := s.observer.GetLock(s.t.Context(), p.name())
		if err != nil {
			return err
		}
		if before, known := last[p]; known && lock.Left > before.Left {
			renewals[p]++
		}
		last[p] = lock
		if renewals[p] < 2 {
			return fmt.Errorf("it has renewed its lock %d times, want 2", renewals[p])
		}
		return nil
	})
}
