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
	"dmalloc/internal/lab/probe"
	"dmalloc/internal/server/owner/raw"
)

// The commands of this file are hidden: measurements start them as processes of their own.

// benchClientCommand does one measurement.
func benchClientCommand() *cobra.Command {
	return &cobra.Command{
		Use: "client", Short: "do one measurement of a comparison (started by it)", Hidden: true, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var o peer.Order
			if err := json.NewDecoder(os.Stdin).Decode(&o); err != nil {
				return usage("the order of a measurement is not JSON: %v", err)
			}
			if err := rig.Serve(cmd.Context(), o, os.Stdout, nodeInside); err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
}

func probeCommand() *cobra.Command {
	return &cobra.Command{
		Use: "probe", Short: "work on shared memory (started by a drill or a comparison)", Hidden: true, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return probe.Serve(os.Stdin, os.Stdout) },
	}
}

// rawNodeCommand is a replica of raw Dragonboat.
func rawNodeCommand() *cobra.Command {
	return &cobra.Command{
		Use: "raw-node CONFIG", Short: "run a replica of Dragonboat alone (started by a comparison)", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var cfg raw.ServerConfig
			if err := json.Unmarshal([]byte(args[0]), &cfg); err != nil {
				return usage("the configuration of raw Dragonboat is not JSON: %v", err)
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

// tidyCommand deletes what a comparison leaves, when that has ended.
func tidyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "tidy DIR", Short: "delete the files of a comparison that has ended", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if !strings.HasPrefix(filepath.Base(args[0]), rig.ComparePrefix) {
				return usage("%s is no directory of a comparison", args[0])
			}
			if err := rig.Tidy(os.Stdin, args[0]); err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
}
