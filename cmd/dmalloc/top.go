package main

import (
	"net"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/launcher"
	"dmalloc/repl"
	"dmalloc/repl/admin"
)

// topCommand shows a live view of a running cluster.
func topCommand() *cobra.Command {
	f := sessionFlags{timeout: 5 * time.Second}
	var address, dir string
	var once bool
	cmd := &cobra.Command{
		Use:   "top [--connect HOST:PORT]",
		Short: "show a live, full-screen view of a cluster",
		Long: `Show a cluster's health with advice, its nodes, its companies and their elections, and recent events. The bottom line
lists the keys: press ? for help and q to quit. One reachable node is enough; no majority is needed.

  dmalloc top --connect HOST:PORT    connect to any node of the cluster
  dmalloc top --once                 print a single frame, for scripts, logs and screen readers
  dmalloc top --once -o json         print the underlying state as one JSON object`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(); err != nil {
				return err
			}
			if address == "" {
				address = net.JoinHostPort("127.0.0.1", strconv.Itoa(launcher.DefaultPort))
			}
			c, control, _, err := attach(cmd.Context(), address, dir, f.timeout)
			if err != nil {
				return err
			}
			defer c.Close()

			options := repl.Options{
				Heap:    c.Heap,
				Control: control,
				Output:  f.output,
				Timeout: f.timeout,
				Color:   f.color,
				Version: version(),
			}
			status := admin.Top(cmd.Context(), options, once)
			if status != exitOK {
				return exit{status: status}
			}
			return nil
		},
	}

	fl := cmd.Flags()
	fl.BoolVar(&once, "once", false, "print a single frame and exit (the default when the output is not a terminal)")
	fl.StringVarP(&f.output, "output", "o", "table", "output format of a single frame: table, json or csv")
	fl.DurationVar(&f.timeout, "timeout", f.timeout, "time limit for connecting, and for each command started with a key")
	fl.StringVar(&f.color, "color", "auto", "colored output: auto, on or off")
	fl.StringVar(&address, "connect", "", "HOST:PORT of any node, or several separated by commas (default: $DMALLOC_CONNECT, or 127.0.0.1:7000)")
	flags.PathVar(fl, &dir, "certs", "", certsUsage)
	return cmd
}
