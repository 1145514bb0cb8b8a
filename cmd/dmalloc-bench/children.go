package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"dmalloc/cmd/dmalloc-bench/internal/harness"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/internal/lab/probe"
	"dmalloc/internal/server/company/owner/raw"
)

// The commands in this file are hidden. The benchmarks run them as child processes.

// clientCommand runs one measurement. It reads what to measure from standard input, as JSON.
func clientCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "client",
		Short:  "run one measurement (started by compare)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var o peer.Order
			if err := json.NewDecoder(os.Stdin).Decode(&o); err != nil {
				return usage("invalid JSON in the measurement request: %v", err)
			}
			if err := harness.Serve(cmd.Context(), o, os.Stdout); err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
}

// rawNodeCommand runs a replica of raw Dragonboat.
func rawNodeCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "raw-node CONFIG",
		Short:  "run a raw Dragonboat replica (started by compare)",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var cfg raw.ServerConfig
			if err := json.Unmarshal([]byte(args[0]), &cfg); err != nil {
				return usage("invalid JSON in the raw Dragonboat configuration: %v", err)
			}
			ctx, stop := untilStopped(cmd)
			defer stop()
			if err := harness.ServeRaw(ctx, cfg); err != nil {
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
			if !strings.HasPrefix(filepath.Base(args[0]), harness.ComparePrefix) {
				return usage("%s is not a temporary directory of a comparison", args[0])
			}
			if err := harness.Tidy(os.Stdin, args[0]); err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
}

func probeCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "probe",
		Short:  "run a shared-memory workload (started by compare)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE:   func(*cobra.Command, []string) error { return probe.Serve(os.Stdin, os.Stdout) },
	}
}
