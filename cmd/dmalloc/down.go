package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/daemon"
	"dmalloc/internal/launcher"
	"dmalloc/internal/launcher/background"
)

// downCommand stops the cluster that runs in a data directory.
func downCommand() *cobra.Command {
	var dir string
	var timeout time.Duration
	var quiet bool
	cmd := &cobra.Command{
		Use:   "down --data DIR",
		Short: "stop a cluster that runs in the background",
		Long: `Stop the launcher that uses a data directory, and wait until it has stopped its nodes on all hosts. The data stays,
and the next ` + "`dmalloc up`" + ` continues with it. The command also succeeds if the cluster is already stopped.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" {
				return usage("missing --data DIR: specify the directory that was given to `dmalloc up`")
			}
			if timeout < time.Millisecond {
				return usage("--timeout %v is too short; use at least 1ms, for example 1m", timeout)
			}

			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			outcome, err := stopCluster(ctx, dir)
			if err != nil {
				return err
			}
			if !quiet {
				tell("%s", outcome)
			}
			return nil
		},
	}

	flags.PathVar(cmd.Flags(), &dir, "data", "", "data directory of the cluster")
	cmd.Flags().DurationVar(&timeout, "timeout", 2*time.Minute, "how long to wait for the cluster to stop")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print only errors")
	return cmd
}

// stopCluster stops the launcher of a data directory, and returns a message for the user.
func stopCluster(ctx context.Context, dir string) (outcome string, err error) {
	err = background.Stop(ctx, dir)
	if err == nil {
		return "stopped the cluster in " + dir, nil
	}
	if !errors.Is(err, background.ErrNotRunning) {
		return "", exit{exitFailed, err}
	}

	// No launcher has announced itself in the directory. Find out why.
	if _, _, standalone := daemon.StoredCluster(dir); standalone {
		return "", usage("%s belongs to a standalone node, which has no launcher; stop it with SIGTERM or through its service manager", dir)
	}
	if err := checkStopped(dir); err != nil {
		return "", err
	}
	return describeStopped(dir), nil
}

// describeStopped describes a cluster that has no launcher. Only its nodes on this machine are known to have stopped.
func describeStopped(dir string) string {
	if launcher.HasRemoteHosts(dir) {
		return "the launcher of the cluster in " + dir + " is not running (after a power failure here, nodes on other hosts run until they notice that)"
	}
	return "the cluster in " + dir + " is not running"
}

// checkStopped examines a data directory in which no launcher has announced itself. It returns nil if the directory holds a stopped
// cluster, and an error if it holds no cluster, or if some other process uses it.
func checkStopped(dir string) error {
	if _, found, err := launcher.StoredSettings(dir); !found && err == nil {
		return exit{exitNoCluster, fmt.Errorf("%s contains no cluster; specify the directory that was given to `dmalloc up --data`", dir)}
	}
	if pid, used := launcher.InUse(dir); used {
		return exit{exitNoCluster, fmt.Errorf("%s is in use by a drill, a benchmark or an older dmalloc (process id %s), which cannot be controlled through the directory; use `dmalloc shell --connect`, or stop that process", dir, pid)}
	}
	return nil
}
