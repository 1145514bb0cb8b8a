package main

import (
	"encoding/json"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"dmalloc/internal/lab/bench/peer"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/internal/lab/lockdrill"
	"dmalloc/internal/lab/lockdrill/posix"
	"dmalloc/internal/lab/probe"
	"dmalloc/internal/server/company/owner/raw"
)

// The commands in this file are hidden. Benchmarks and drills run them as child processes.

// benchClientCommand runs one measurement. It reads what to measure from standard input, as JSON.
func benchClientCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "client",
		Short:  "run one measurement (started by bench compare)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var o peer.Order
			if err := json.NewDecoder(os.Stdin).Decode(&o); err != nil {
				return usage("invalid JSON in the measurement request: %v", err)
			}
			if err := rig.Serve(cmd.Context(), o, os.Stdout, startEmbeddedNode); err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
}

func probeCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "probe",
		Short:  "run a shared-memory workload (started by drill or bench compare)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE:   func(*cobra.Command, []string) error { return probe.Serve(os.Stdin, os.Stdout) },
	}
}

func lockProbeCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "lock-probe NAME LOCK ID",
		Short:  "compete for a POSIX lock (started by drill)",
		Hidden: true,
		Args:   cobra.ExactArgs(3),
		Run: func(_ *cobra.Command, args []string) {
			name := args[0]
			lock := args[1]
			id := args[2]
			lockdrill.Serve(posix.Object{}, name, lock, id)
		},
	}
}

// rawNodeCommand runs a replica of raw Dragonboat.
func rawNodeCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "raw-node CONFIG",
		Short:  "run a raw Dragonboat replica (started by bench compare)",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var cfg raw.ServerConfig
			if err := json.Unmarshal([]byte(args[0]), &cfg); err != nil {
				return usage("invalid JSON in the raw Dragonboat configuration: %v", err)
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			if err := rig.ServeRaw(ctx, cfg); err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
}

// tidyCommand deletes a comparison's temporary files after the comparison has exited, even if it was killed. It learns of the exit
// from the end of its standard input.
func tidyCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "tidy DIR",
		Short:  "delete the temporary files of a finished comparison",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if !strings.HasPrefix(filepath.Base(args[0]), rig.ComparePrefix) {
				return usage("%s is not a temporary directory of a comparison", args[0])
			}
			if err := rig.Tidy(os.Stdin, args[0]); err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
}
