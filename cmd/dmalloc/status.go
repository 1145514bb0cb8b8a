package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport/seeds"
	"dmalloc/message"
	"dmalloc/repl"
)

const (
	statusPause  = 200 * time.Millisecond // between the checks of --wait
	identifyTime = time.Second            // for each address in a list to name its cluster
)

// statusCommand reports a cluster's health in its exit status.
func statusCommand() *cobra.Command {
	var f sessionFlags
	var where target
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "status [--connect A,B,C | --data DIR]",
		Short: "report a cluster's health, with an exit status for scripts",
		Long: `Print the report of the shell's ` + "`status`" + ` command. One reachable node is enough. The exit status is:

  0  healthy: every replica is up to date, and every company has a leader
  1  degraded: all data is available, but something needs attention, such as a missing replica
  2  the command line is wrong, or lists nodes of different clusters
  3  no node could be reached, or the credentials were refused
  4  unavailable: some data has lost its majority

Warnings, such as a certificate that expires soon, do not change the exit status.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(); err != nil {
				return err
			}
			if wait < 0 {
				return usage("invalid --wait %v: expected a positive duration, such as 2m", wait)
			}
			if err := where.check(cmd, defaultAddress); err != nil {
				return err
			}
			return reportStatus(cmd.Context(), &where, &f, wait)
		},
	}

	fl := cmd.Flags()
	where.add(fl, "$DMALLOC_CONNECT, or "+defaultAddress)
	fl.StringVarP(&f.output, "output", "o", "table", "output format: table, json or csv")
	fl.DurationVar(&f.timeout, "timeout", 5*time.Second, "time limit for connecting")
	fl.DurationVar(&wait, "wait", 0, "repeat the check for up to this long, until the cluster is healthy and no node is catching up; otherwise fail")
	return cmd
}

// reportStatus checks the cluster until it is healthy or waitLimit has passed, and prints the last report. It checks at least once.
func reportStatus(ctx context.Context, where *target, f *sessionFlags, waitLimit time.Duration) error {
	end := time.Now().Add(waitLimit)
	timeIsUp := func() bool { return !time.Now().Before(end) }
	for ; ; time.Sleep(statusPause) {
		c, report, err := examine(ctx, where, f.timeout)
		if err != nil {
			if !timeIsUp() && message.CodeOf(err) == message.Unavailable {
				continue
			}
			if f.output == "json" {
				printStatusError(err)
			}
			return err
		}

		settled := waitLimit > 0 // with --wait, no node may be catching up
		status := statusOf(report, settled)
		if status != exitOK && !timeIsUp() {
			_ = c.Close()
			continue
		}

		// Print the report by running the shell's own status command on it. The type examined keeps the shell from fetching
		// another.
		defer c.Close()
		shellStatus := repl.Run(ctx, repl.Options{
			Heap:     examined{c.Heap, report},
			Commands: []string{"status"},
			Output:   f.output,
			Version:  version(),
		})
		return exit{status: cmp.Or(status, shellStatus)}
	}
}

// printStatusError prints an error as JSON, in the form that the shell uses.
func printStatusError(err error) {
	fmt.Printf("%s\n", message.JSON(map[string]any{
		"cmd":   "status",
		"ok":    false,
		"error": map[string]string{"code": message.CodeOf(err).String(), "message": err.Error()},
	}))
}

// examine connects to the cluster and collects its health report. The caller closes the connection.
func examine(ctx context.Context, where *target, timeout time.Duration) (*client.Conn, health.Report, error) {
	c, _, opts, err := where.attach(ctx, timeout)
	if err != nil {
		return nil, health.Report{}, err
	}
	// Check a list that the user has typed. The addresses in a data directory are checked by attach.
	if addresses, _ := seeds.Split(where.address); where.data == "" && len(addresses) > 1 {
		if err := requireOneCluster(ctx, addresses, opts); err != nil {
			_ = c.Close()
			return nil, health.Report{}, err
		}
	}

	report, err := c.Status(ctx)
	if err != nil {
		_ = c.Close()
		return nil, report, exit{exitNoCluster, message.Errorf(message.Unavailable, "cannot collect the cluster's status: %v", err)}
	}
	return c, report, nil
}

// requireOneCluster refuses a list of addresses at which different clusters answer. A report would describe only one of them.
func requireOneCluster(ctx context.Context, addresses []string, opts client.Options) error {
	ctx, cancel := context.WithTimeout(ctx, identifyTime)
	defer cancel()
	// Ask all addresses in parallel for their cluster's ID. Errors are ignored, because the report covers nodes that do not answer.
	clusters := make([]string, len(addresses))
	_ = wait.Each(addresses, func(address string) error {
		c, _, err := connectOne(ctx, address, opts)
		if err != nil {
			return err
		}
		if d, _ := c.Directory(ctx); d != nil { // on failure, d is the one from connecting
			clusters[slices.Index(addresses, address)] = d.Settings.Cluster
		}
		return c.Close()
	})

	first := slices.IndexFunc(clusters, func(id string) bool { return id != "" })
	for i, id := range clusters {
		if id != "" && id != clusters[first] {
			return usage("the addresses belong to different clusters: %s is in cluster %s, and %s is in cluster %s; list the nodes of one cluster, or check that each node has its data directory",
				addresses[first], clusters[first], addresses[i], id)
		}
	}
	return nil
}

// examined is a heap with a fixed report, so that the shell prints the one that decides the exit status.
type examined struct {
	*client.Heap
	report health.Report
}

func (e examined) Status(context.Context) (health.Report, error) { return e.report, nil }

// statusOf returns the exit status for a report. settled is set with --wait. A node that is catching up then counts as degraded,
// because a rolling restart must not stop the next node yet.
func statusOf(r health.Report, settled bool) int {
	catchingUp := func(n health.Node) bool { return n.CatchingUp }
	switch {
	case r.State == health.Unavailable:
		return exitUnavailable
	case r.State == health.Degraded:
		return exitDegraded
	case settled && slices.ContainsFunc(r.Nodes, catchingUp):
		return exitDegraded
	}
	return exitOK
}
