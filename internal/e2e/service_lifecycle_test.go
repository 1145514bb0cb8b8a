//go:build long

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Three hosts with certificates go through the life of a service. Clients work throughout, and their whole history must be
// linearizable, up to and including what they read from a new cluster that was restored from a backup.
func TestService(t *testing.T) {
	inSite(t, func(s *site) {
		c := newServiceCluster(s)
		a, b, g := c.hosts[0], c.hosts[1], c.hosts[2]
		order := func() []*server {
			hosts := slices.Clone(c.hosts)
			rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
			t.Logf("order: %s, %s, %s", hosts[0].name, hosts[1].name, hosts[2].name)
			return hosts
		}

		c.step("found the cluster")
		hosts := order()
		c.start(hosts[:2]...)
		c.awaitWaiting(hosts[:2]...)
		c.start(hosts[2])
		c.awaitHealthy()
		founded := c.directory().Settings.Cluster
		c.shell("reg w 1 durable")
		w := newWorkload(c)
		w.resume()
		w.progress()

		c.step("kill all nodes, and restart them")
		c.kill(c.hosts...)
		hosts = order()
		c.start(hosts[0])
		c.awaitWaiting(hosts[0])
		restarted := time.Now()
		c.start(hosts[1:]...)
		w.progress()
		t.Logf("every word was served again %v after the restart", w.servedAfter(restarted).Round(time.Millisecond))
		c.awaitHealthy()

		c.step("wipe one founder")
		hosts = order()
		c.kill(hosts[0])
		c.wipe(hosts[0])
		w.progress()
		c.start(hosts[0])
		hosts[0].awaitLog("new incarnation")
		c.awaitHealthy()
		c.kill(hosts[1]) // every majority now includes the new disk
		w.progress()

		c.step("change all addresses")
		c.kill(hosts[0], hosts[2])
		w.pause()
		for _, h := range order() { // also changes the order of the sorted list
			h.renumber()
		}
		c.certify("--renew")
		c.start(order()...)
		w.resume()
		c.awaitHealthy()
		w.progress()

		c.step("restart one node at a time")
		w.progress()
		rolling := time.Now()
		for _, h := range order() {
			h.stop(syscall.SIGTERM)
			w.progress()
			c.start(h)
			c.awaitReady(h)
			w.progress()
		}
		t.Logf("longest gap between two changes by one client: %v", w.longestGap(rolling).Round(time.Millisecond))
		if n := w.refusedSince(rolling); n > 0 {
			t.Errorf("%d requests failed during planned restarts", n)
		}
		if now := c.directory(); now.Settings.Cluster != founded || len(now.Nodes) != 3 {
			t.Fatalf("cluster %s of 3 nodes has become cluster %s of %d", founded, now.Settings.Cluster, len(now.Nodes))
		}

		c.step("take a scheduled backup")
		w.pause()
		w.readAll()
		backup := c.scheduledBackup()

		c.step("wipe two founders while the third is cut off")
		g.connect(false)
		c.kill(a, b)
		c.wipe(a, b)
		before := w.completed()
		w.resume()
		c.start(b, a)
		for _, h := range []*server{a, b} {
			h.awaitLog("no reply from " + g.ip)
		}
		c.awaitWaiting(a, b)
		g.connect(true)
		for _, h := range []*server{a, b} {
			h.awaitLog("no majority")
			if _, err := os.Stat(h.path(serviceData + "/identity.json")); err == nil {
				t.Fatalf("%s has started a node", h.name)
			}
		}
		c.awaitWaiting(a, b)
		w.pause()
		if n := w.completed() - before; n > 0 {
			t.Fatalf("%d operations succeeded after two of three disks were lost", n)
		}

		c.step("restore the backup into a new cluster")
		c.kill(c.hosts...)
		c.wipe(c.hosts...)
		slices.SortFunc(c.hosts, func(a, b *server) int { return strings.Compare(a.ip, b.ip) }) // by their new node IDs
		c.certify("--renew")
		c.start(order()...)
		c.awaitHealthy()
		if c.directory().Settings.Cluster == founded {
			t.Error("the new cluster has the ID of the old one")
		}
		c.shell("snap load " + backup + "; snap restore last --yes")
		if said := c.shell("reg r 1"); !strings.Contains(said, "durable") {
			t.Errorf("the register was not restored: %s", said)
		}
		w.readAll()
		w.resume()
		w.progress()
		w.pause()
		c.step("judge the history")
		judge(t, w.history)
	})
}

const (
	serviceData    = "/var/lib/dmalloc"
	serviceBackups = "/var/backups"
)

// serviceCluster is three servers that all run the same `dmalloc node --peers` command.
type serviceCluster struct {
	*site
	hosts   []*server
	certs   string
	options client.Options
	begin   time.Time
}

func newServiceCluster(s *site) *serviceCluster {
	c := &serviceCluster{site: s, certs: filepath.Join(s.dir, "certs"), begin: time.Now()}
	for _, name := range []string{"alpha", "beta", "gamma"} {
		h := s.newServer(name)
		h.install("/usr/local/bin/dmalloc")
		c.hosts = append(c.hosts, h)
	}
	c.certify("--nodes=3")
	c.options.Certs = loaded(s.t, c.certs, certs.Client)
	return c
}

func (c *serviceCluster) step(what string) {
	c.t.Helper()
	c.t.Logf("%4.1f s: %s", time.Since(c.begin).Seconds(), what)
}

// list returns the hosts' current addresses, each with a suffix.
func (c *serviceCluster) list(suffix string) string {
	var all []string
	for _, h := range c.hosts {
		all = append(all, h.ip+suffix)
	}
	return strings.Join(all, ",")
}

// certify issues certificates for the current addresses. Each host gets the key of its own node only.
func (c *serviceCluster) certify(flag string) {
	c.output(exec.Command(binary, "certs", c.certs, "--hosts", c.list(""), flag))
	for id, h := range c.hosts {
		c.sh(`mkdir -p "$2"; cp -p "$1"/ca.crt "$1"/node-$3.* "$2"`, c.certs, h.path("/etc/certs"), fmt.Sprint(id))
	}
}

func (c *serviceCluster) start(hosts ...*server) {
	for _, h := range hosts {
		h.start(h.command("dmalloc", "node", "--peers", c.list(":7000"), "--http", ":8000", "--data", serviceData, "--certs", "/etc/certs"))
	}
}

func (c *serviceCluster) kill(hosts ...*server) {
	c.t.Helper()
	for _, h := range hosts {
		h.stop(syscall.SIGKILL)
	}
}

func (c *serviceCluster) wipe(hosts ...*server) {
	for _, h := range hosts {
		c.check(os.RemoveAll(h.path(serviceData)))
	}
}

func (c *serviceCluster) awaitProbe(h *server, path string, want int) {
	c.t.Helper()
	c.await(fmt.Sprintf("status %d from %s of %s", want, path, h.name), func() error {
		status, body, err := request(c.t, "GET", "https://"+h.ip+":8000"+path, "", "", c.options.Certs.Client())
		if err == nil && status != want {
			err = fmt.Errorf("status %d: %s", status, body)
		}
		return err
	})
}

// awaitWaiting waits until the nodes are alive but not ready.
func (c *serviceCluster) awaitWaiting(hosts ...*server) {
	c.t.Helper()
	for _, h := range hosts {
		c.awaitProbe(h, "/healthz", http.StatusOK)
		c.awaitProbe(h, "/readyz", http.StatusServiceUnavailable)
	}
}

func (c *serviceCluster) awaitReady(hosts ...*server) {
	c.t.Helper()
	for _, h := range hosts {
		c.awaitProbe(h, "/readyz", http.StatusOK)
	}
}

func (c *serviceCluster) awaitHealthy() {
	c.t.Helper()
	c.awaitReady(c.hosts...)
	c.await("a healthy cluster", func() error {
		return succeeds(exec.Command(binary, "status", "--connect", c.list(":7000"), "--certs", c.certs))
	})
}

func (c *serviceCluster) shell(commands string) string {
	c.t.Helper()
	return c.output(exec.Command(binary, "shell", "--connect", c.hosts[0].ip, "--certs", c.certs, "--timeout", "1m", "-e", "-c", commands))
}

func (c *serviceCluster) dial(h *server) *client.Conn {
	c.t.Helper()
	conn, err := client.DialWith(within(c.t, time.Minute), h.ip+":7000", c.options)
	c.check(err)
	return conn
}

func (c *serviceCluster) directory() *message.Directory {
	conn := c.dial(c.hosts[0])
	defer conn.Close()
	d, err := conn.Directory(within(c.t, time.Minute))
	c.check(err)
	return d
}

// scheduledBackup starts a schedule, and returns a copy of the first file that it writes.
func (c *serviceCluster) scheduledBackup() string {
	c.shell("snap every 1s --to " + serviceBackups)
	saved := filepath.Join(c.dir, "backup.snap")
	c.await("a backup file", func() error {
		for _, h := range c.hosts {
			if files, _ := filepath.Glob(h.path(serviceBackups + "/*.snap")); len(files) > 0 {
				return succeeds(exec.Command("cp", files[0], saved))
			}
		}
		return errors.New("no host has one")
	})
	return saved
}

const (
	workloadClients = 6
	workloadWords   = 12
)

// workload is a set of clients that record their operations on some words, for judge. A client keeps its connection until
// pause, so it has to survive the nodes' restarts.
type workload struct {
	*serviceCluster
	words [workloadWords]message.Addr
	stop  context.CancelFunc
	tasks sync.WaitGroup

	mu      sync.Mutex // guards what follows
	history []history.Op
	done    [workloadClients]int // operations that succeeded
	refused []time.Time          // failures other than timeouts, which a slow machine can cause
}

func newWorkload(c *serviceCluster) *workload {
	w := &workload{serviceCluster: c}
	conn := c.dial(c.hosts[0])
	defer conn.Close()
	for i := range w.words {
		a, err := conn.Malloc(within(c.t, time.Minute), 64)
		c.check(err)
		w.words[i] = a.Address
	}
	c.t.Cleanup(w.pause)
	return w
}

func (w *workload) resume() {
	ctx, stop := context.WithCancel(w.t.Context())
	w.stop = stop
	for n := range workloadClients {
		all, first := strings.Split(w.list(":7000"), ","), n%len(w.hosts)
		address := all[first]
		w.tasks.Go(func() { w.work(ctx, n, address) })
	}
}

func (w *workload) pause() {
	w.stop()
	w.tasks.Wait()
}

func (w *workload) work(ctx context.Context, n int, address string) {
	var conn *client.Conn
	for conn == nil {
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return
		}
		conn, _ = client.DialWith(ctx, address, w.options) // fails while the nodes are down
	}
	defer conn.Close()
	// After a failure the client only reads until it gets a reply, because each change of unknown outcome slows the checker.
	for failed := true; wait.Sleep(ctx, 2*time.Millisecond); {
		key := rand.N(workloadWords)
		in := wordOp(n, key, w.words[key], wordActions[rand.N(len(wordActions))], history.MakeValue(n, rand.Uint32()))
		if failed {
			in.Do = history.Read
		}
		limit := ctx
		if in.Do != history.Read {
			limit = context.WithoutCancel(ctx) // pause must not leave a change in flight
		}
		begin := time.Now()
		o, recorded := call(limit, conn.Heap, in, w.begin)
		failed = !recorded || o.Unknown
		w.mu.Lock()
		if recorded {
			w.history = append(w.history, o)
		}
		if !failed {
			w.done[n]++
		} else if time.Since(begin) < 2*time.Second {
			w.refused = append(w.refused, begin)
		}
		w.mu.Unlock()
	}
}

func (w *workload) counts() [workloadClients]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.done
}

func (w *workload) completed() (sum int) {
	for _, n := range w.counts() {
		sum += n
	}
	return sum
}

// progress waits until every client has completed some more operations.
func (w *workload) progress() {
	w.t.Helper()
	before := w.counts()
	w.await("the clients", func() error {
		for n, done := range w.counts() {
			if done < before[n]+30 {
				return fmt.Errorf("client %d has completed %d operations", n, done-before[n])
			}
		}
		return nil
	})
}

// readAll records a read of every word through every node. The clients must be paused.
func (w *workload) readAll() {
	for _, h := range w.hosts {
		conn := w.dial(h)
		for key, a := range w.words {
			w.await(fmt.Sprintf("a read of %s through %s", a, h.name), func() error {
				o, ok := call(w.t.Context(), conn.Heap, wordOp(0, key, a, history.Read, 0), w.begin)
				if !ok {
					return errors.New("it failed")
				}
				w.history = append(w.history, o)
				return nil
			})
		}
		w.check(conn.Close())
	}
}

// since returns the operations that succeeded after an instant, with Return relative to that instant.
func (w *workload) since(from time.Time) (all []history.Op) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, o := range w.history {
		if o.Return -= int64(from.Sub(w.begin)); o.Return > 0 && !o.Unknown {
			all = append(all, o)
		}
	}
	return all
}

// servedAfter returns how long it took until an operation had succeeded on each word.
func (w *workload) servedAfter(from time.Time) (longest time.Duration) {
	served := map[history.Key]bool{}
	for _, o := range w.since(from) {
		if !served[o.Key] {
			served[o.Key], longest = true, max(longest, time.Duration(o.Return))
		}
	}
	return longest
}

// longestGap returns the longest time between two successful changes by one client.
func (w *workload) longestGap(from time.Time) (longest time.Duration) {
	var last [workloadClients]int64
	for _, o := range w.since(from) {
		if o.Do != history.Read {
			longest, last[o.Client] = max(longest, time.Duration(o.Return-last[o.Client])), o.Return
		}
	}
	return longest
}

func (w *workload) refusedSince(from time.Time) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, at := range w.refused {
		if at.After(from) {
			n++
		}
	}
	return n
}
