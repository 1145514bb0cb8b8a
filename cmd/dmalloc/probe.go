package main

import (
	"os"

	"github.com/spf13/cobra"

	"dmalloc/internal/lab/lockdrill"
	"dmalloc/internal/lab/lockdrill/posix"
	"dmalloc/internal/lab/probe"
)

// The commands in this file are hidden. Drills run them as child processes.

func probeCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "probe",
		Short:  "run a shared-memory workload (started by drill)",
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
