package main

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/cmd/internal/running"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/launcher"
	"dmalloc/message"
)

// runningCluster is a cluster that this process started, and of whose failovers it tells the user.
type runningCluster struct {
	*running.Cluster
	opts client.Options // for additional clients

	stopReporter context.CancelFunc // stops the goroutine that reports failovers
	reporter     sync.WaitGroup
}

// startCluster starts the nodes, shows progress, and returns when every company has a leader or cannot elect one. A company without
// a leader is an error in a new cluster. In an existing one it is only reported, so that the user can repair it in the shell.
func startCluster(ctx context.Context, cfg launcher.Config, quiet bool) (*runningCluster, error) {
	begin := time.Now()
	show := newProgress(os.Stderr, quiet)
	defer show.done()
	cfg.Progress = func(p launcher.Progress) { show.say(p.String()) }
	cfg.Notice = launcherNotices.print
	cfg.FaultPlanner = planMonkeyFaults

	opts, err := clientOptions(cfg.Certs, certs.Launcher)
	if err != nil {
		return nil, err
	}
	opts.Token = cfg.Token
	if opts.Certs != nil {
		warnOfExpiry(opts, &cfg)
	}

	started, err := running.Start(ctx, &cfg, opts)
	if err != nil {
		return nil, err
	}
	leaderless, err := started.AwaitLeaders(ctx, show.say)
	show.done()
	if err == nil && leaderless != "" && started.IsNew { // a new cluster has nothing to repair
		err = fmt.Errorf("timed out after one minute: %s", leaderless)
	}
	if err != nil {
		started.Close()
		return nil, err
	}
	if leaderless != "" {
		cfg.Notice(leaderless + "; " + repairAdvice(ctx, started, cfg.Data))
	}

	c := &runningCluster{Cluster: started, opts: opts}
	reporting, stop := context.WithCancel(context.Background())
	c.stopReporter = stop
	c.reporter.Go(func() { reportFailovers(reporting, c.Launcher, c.Heap, cfg.Notice) }) // ends in Close

	// An existing cluster keeps its numbers of replicas. Warn if the flags ask for others.
	if cfg.Replicas != 0 || cfg.RegisterReplicas != 0 {
		if text := cfg.IgnoredReplicas(running.CurrentDirectory(ctx, c.Heap)); text != "" {
			cfg.Notice(text)
		}
	}
	if !quiet {
		c.announce(ctx, cfg, !c.IsNew, begin)
	}
	return c, nil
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

// pageNode returns the node whose web page the launcher announces. A page has to reload when its node fails. With --learn the
// user is likely to kill the first leader, node 0, so pageNode then chooses the last node.
func pageNode(d *message.Directory) message.Node {
	if nodes := d.Present(); d.Settings.Learn && nodes[len(nodes)-1].HTTP != "" {
		return nodes[len(nodes)-1]
	}
	return running.EntryNode(d)
}

// Close stops the cluster and releases all its resources.
func (c *runningCluster) Close() {
	c.stopReporter()
	c.reporter.Wait()
	c.Cluster.Close()
}

// repairAdvice says how to repair companies without a leader. Both `recover` and `revive --wipe` write to the directory, so they
// cannot repair the directory itself.
func repairAdvice(ctx context.Context, c *running.Cluster, data string) string {
	if c.Launcher.HostsDown() {
		return "the cluster needs the hosts that are down; run `status` to see which nodes would be enough"
	}
	if directoryHasLeader := c.LeaderlessOwners(ctx) == nil; directoryHasLeader {
		return "run `status` for details. Use `revive` for nodes that still have their files, or `recover` if a majority is permanently lost"
	}
	return fmt.Sprintf("while the directory (company 0) has no leader, `revive --wipe` and `recover` cannot work, even if an earlier message suggests them. "+
		"Run `status` to find its dead owners, restore their files, and `revive` them. If the files are permanently lost, exit and recover what survives: "+
		"`dmalloc snap salvage FILE --data %s`, then `dmalloc up --restore FILE` with a new --data directory", data)
}
