package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/certs"
	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/lab/sysdump"
	"dmalloc/repl"
)

// sysdumpCommand collects diagnostics from the reachable nodes of a cluster into an archive.
func sysdumpCommand() *cobra.Command {
	var address, dir string
	cmd := &cobra.Command{
		Use:   "sysdump --connect HOST:PORT FILE",
		Short: "collect diagnostics from every node into a .tar.gz archive",
		Long: `Collect diagnostics from every node into one archive. No majority is required: one reachable node is enough. The file
problems.txt in the archive lists the nodes that did not respond. If FILE is -, the archive is written to standard output.

` + sysdump.Contents,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if address == "" {
				return usage("no cluster address: use --connect HOST:PORT or set DMALLOC_CONNECT (`nodes` lists the addresses)")
			}

			opts, err := clientOptions(dir, certs.Client)
			if err != nil {
				return exit{exitUsage, err}
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), 5*time.Second)
			c, err := connect(ctx, address, opts)
			cancel()
			if err != nil {
				return exit{exitNoCluster, err}
			}
			defer c.Close()

			var sum sysdump.Summary
			err = repl.ReplacePrivateFile(args[0], func(w io.Writer) (err error) {
				options := sysdump.Options{Now: time.Now(), Version: version(), Timeout: commandTimeout(c.Heap)}
				sum, err = sysdump.Write(cmd.Context(), c, w, options)
				return err
			})
			if err != nil {
				return exit{exitFailed, err}
			}

			fmt.Fprintf(reportStream(args[0]), "wrote %d files from %d nodes to %s\n", sum.Files, sum.Nodes, repl.OutputName(args[0]))
			for _, p := range sum.Problems {
				fmt.Fprintf(os.Stderr, "dmalloc: not collected: %s\n", p)
			}
			return nil
		},
	}

	flags.PathVar(cmd.Flags(), &dir, "certs", "", certsUsage)
	cmd.Flags().StringVar(&address, "connect", "", "HOST:PORT of any node, or several separated by commas (default: $DMALLOC_CONNECT)")
	return cmd
}
