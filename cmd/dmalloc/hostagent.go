package main

import (
	"os"

	"github.com/spf13/cobra"

	"dmalloc/internal/launcher"
)

// hostAgentCommand runs the host agent, which starts, signals and reaps the nodes of one host. Only the launcher runs this command.
func hostAgentCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "warden",
		Short:  "run the host agent, which manages the nodes on one host (started by up)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := launcher.RunHostAgent(cmd.Context(), os.Stdin, os.Stdout); err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
}
