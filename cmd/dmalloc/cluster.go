package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/launcher"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// runningCluster is a cluster that this process started, and a client connected to it.
type runningCluster struct {
	opts       client.Options // for additional clients
	launcher   *launcher.Launcher
	conn       *client.Conn
	heap       *client.Heap
	sharedHeap atomic.Pointer[client.Heap] // the same heap, for the launcher's goroutines, which start before it exists
	control    *launcher.Port              // where nodes and clients send their requests to the launcher
	closeOnce  sync.Once

	stopReporter context.CancelFunc // stops the goroutine that reports failovers; nil before it starts
	reporter     sync.WaitGroup
}

// startCluster starts the nodes, shows progress, and returns when every company has a leader or cannot elect one. A company without
// a leader is an error in a new cluster. In an existing one it is only reported, so that the user can repair it in the shell.
func startCluster(ctx context.Context, cfg launcher.Config, quiet bool) (_ *runningCluster, err error) {
	begin := time.Now()
	// existed is false for a new cluster. If the settings cannot be read, the launcher reports that.
	_, existed, _ := launcher.StoredSettings(cfg.Data)
	show := newProgress(os.Stderr, quiet)
	defer show.done()
	c := &runningCluster{}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()

	cfg.Progress = func(p launcher.Progress) { show.say(p.String()) }
	cfg.Notice = launcherNotices.print
	if err := c.launch(ctx, &cfg); err != nil {
		return nil, err
	}

	// leaderless describes the companies that still have no leader, and is "" if there are none.
	leaderless, err := waitForLeaders(ctx, c.heap, c.launcher, show)
	if err != nil {
		return nil, err
	}
	if !existed && leaderless == "" {
		waitForDirectoryOwners(ctx, c.heap, c.launcher.Directory(), show)
	}
	if leaderless == "" {
		c.launcher.UpgradeOwnNodes(ctx)
	}
	show.done()
	if leaderless != "" {
		if !existed { // a new cluster has nothing to repair
			return nil, fmt.Errorf("timed out after one minute: %s", leaderless)
		}
		advice := "the cluster needs the hosts that are down; run `status` to see which nodes would be enough"
		if !c.launcher.HostsDown() {
			directoryDown := c.leaderlessOwners(ctx) != nil // the directory itself has no leader
			advice = repairAdvice(directoryDown, cfg.Data)
		}
		cfg.Notice(leaderless + "; " + advice)
	}

	reporting, stop := context.WithCancel(context.Background())
	c.stopReporter = stop
	c.reporter.Go(func() { reportFailovers(reporting, c.launcher, c.heap, cfg.Notice) }) // ends in Close

	// An existing cluster keeps its numbers of replicas. Warn if the flags ask for others.
	if cfg.Replicas != 0 || cfg.RegisterReplicas != 0 {
		if text := cfg.IgnoredReplicas(currentDirectory(ctx, c.heap)); text != "" {
			cfg.Notice(text)
		}
	}
	if !quiet {
		c.announce(ctx, cfg, existed, begin)
	}
	return c, nil
}

// launch opens the control port, starts the nodes, and connects a client to them. After an error, the caller must close c.
func (c *runningCluster) launch(ctx context.Context, cfg *launcher.Config) error {
	opts, err := clientOptions(cfg.Certs, certs.Launcher)
	if err != nil {
		return err
	}
	opts.Token = cfg.Token
	if opts.Certs != nil {
		warnOfExpiry(opts, cfg)
	}

	c.control, err = launcher.Listen(opts, auth.NewGuard(cfg.Tokens).OrOwner(cfg.Insecure))
	if err != nil {
		return err
	}
	c.opts = opts
	cfg.Control = c.control.Address()
	c.setCallbacks(cfg)

	c.launcher, err = launcher.Start(ctx, *cfg)
	if err != nil {
		return err
	}
	c.control.Serve(c.launcher)

	// The launcher's own client calls the launcher directly for its events (Chronicle), the nodes' states and the injected faults.
	asLauncher := opts
	asLauncher.Launcher = true
	asLauncher.Chronicle = c.launcher.Chronicle
	d := c.launcher.Directory()
	home := entryNode(c.launcher.Directory()).ID // the node through which the client enters the cluster
	c.conn, err = client.Connect(d, home, c.launcher.Nodes, c.launcher.Faults, asLauncher)
	if err != nil {
		return err
	}
	c.heap = c.conn.Heap
	c.sharedHeap.Store(c.heap)
	c.launcher.OnPeers(c.conn.SetPeers) // tell the client whenever a node's address changes
	return nil
}

// warnOfExpiry prints a notice if the launcher's certificate expires soon.
func warnOfExpiry(opts client.Options, cfg *launcher.Config) {
	until := opts.Certs.Expires()
	if time.Until(until) >= health.RenewalTime {
		return
	}

	advice := fmt.Sprintf("run `dmalloc certs %s --renew` to renew the certificates", cfg.Certs)
	if !until.Before(opts.Certs.AuthorityExpires()) { // a renewed certificate would last no longer
		advice = health.ReplaceAdvice
	}
	cfg.Notice(fmt.Sprintf("the launcher's certificate expires on %s; %s", until.UTC().Format(time.DateOnly), advice))
}

// setCallbacks gives the launcher the functions through which it uses the cluster. It may call some before the client exists.
func (c *runningCluster) setCallbacks(cfg *launcher.Config) {
	// Retire records in the directory that a node has lost its disk, and returns as a new incarnation.
	cfg.Retire = func(ctx context.Context, id message.NodeID, incarnation uint64) error {
		return c.heap.Change(ctx, message.RETIRE, message.Node{ID: id, Incarnation: incarnation})
	}
	cfg.LeaderlessOwners = c.leaderlessOwners
	cfg.FaultPlanner = planMonkeyFaults

	// The launcher adds and removes nodes through Registry, and its monkey observes the cluster through Witness. Both are the
	// client. Until that exists, they must return a plain nil, because a nil pointer would make an interface that is not nil.
	cfg.Registry = func() launcher.Registry {
		if h := c.sharedHeap.Load(); h != nil {
			return h
		}
		return nil
	}
	cfg.Witness = func() launcher.Observer {
		if h := c.sharedHeap.Load(); h != nil {
			return h
		}
		return nil
	}
}

// entryNode returns the node through which clients enter the cluster: the first one that has an address. A node that lost its files
// has none. If no node has an address, entryNode returns the first node.
func entryNode(d *message.Directory) message.Node {
	nodes := d.Present()
	started := slices.IndexFunc(nodes, func(n message.Node) bool { return n.Address != "" })
	return nodes[max(started, 0)]
}

// pageNode returns the node whose web page the launcher announces. A page has to reload when its node fails. With --learn the
// user is likely to kill the first leader, node 0, so pageNode then chooses the last node.
func pageNode(d *message.Directory) message.Node {
	if nodes := d.Present(); d.Settings.Learn && nodes[len(nodes)-1].HTTP != "" {
		return nodes[len(nodes)-1]
	}
	return entryNode(d)
}

// Close stops the cluster and releases all its resources.
func (c *runningCluster) Close() {
	c.closeOnce.Do(func() {
		if c.stopReporter != nil {
			c.stopReporter()
			c.reporter.Wait()
		}
		if c.conn != nil {
			_ = c.conn.Close()
		}
		if c.launcher != nil {
			_ = c.launcher.Close()
		}
		if c.control != nil {
			c.control.Close()
		}
	})
}
