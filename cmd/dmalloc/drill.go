package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dmalloc/client"
	"dmalloc/internal/lab/drill"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/drills"
)

// dialer returns a function that creates more clients of heap's cluster, each with its own connections.
func dialer(heap *client.Heap, own client.Options) repl.Dialer {
	own.Spread = true // a drill must cross companies
	return func(ctx context.Context, node message.NodeID) (drill.Heap, func(), error) {
		d, err := heap.Directory(ctx)
		if err != nil {
			return nil, nil, err
		}
		nodes, err := heap.Nodes(ctx) // current addresses, from the launcher
		if err != nil {
			return nil, nil, err
		}
		if node == message.NoNode {
			node = heap.Home()
		}
		c, err := client.Connect(d, node, nil, nil, own)
		if err != nil {
			return nil, nil, err
		}
		at := make([]message.Node, len(nodes))
		for i, n := range nodes {
			at[i] = message.Node{ID: n.ID, Address: n.Address, HTTP: n.HTTP}
		}
		c.SetPeers(at)
		return c.Heap, func() { _ = c.Close() }, nil
	}
}

// drillCommand starts a cluster, runs a drill on it and stops it.
func drillCommand() *cobra.Command {
	var up upFlags
	var output string
	values := map[string]*string{}
	cmd := &cobra.Command{
		Use:   "drill [DOTFILE] [-- COMMAND [ARG...]]",
		Short: "start a cluster, inject faults under load and check the results",
		Long: `Start a cluster as "dmalloc up" does, and inject faults while clients allocate, write, read and free memory.

Faults hit leaders, followers and network links at irregular intervals generated from the seed. The drill then heals
the cluster and reports PASS or FAIL. The exit status is 1 if a guarantee was violated or a fault could not be injected.
DOTFILE defines the network topology, as for "dmalloc up". If --faults includes lie, the cluster uses signed registers;
add --registers plain to see what happens without them.

COMMAND runs while faults are injected, and the drill passes only if it exits with status 0. It finds the cluster in
DMALLOC_CONNECT (one node), DMALLOC_NODES and DMALLOC_HTTP (all nodes, comma-separated). Its output goes to standard
error. If it is still running 10 seconds (--stuck) after the faults end, it receives SIGTERM, and SIGKILL 5 seconds
later.`,
		Args: func(cmd *cobra.Command, args []string) error {
			args, _ = splitAtDash(cmd, args)
			return suggestDash(cmd, args, cobra.MaximumNArgs(1)(cmd, args))
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			s := sessionFlags{output: output, timeout: 5 * time.Second, color: "auto", yes: true, tokenFile: up.tokens}
			args, s.drillCommand = splitAtDash(cmd, args)
			if cmd.ArgsLenAtDash() >= 0 {
				if err := checkProgram(s.drillCommand); err != nil {
					return err
				}
			}
			if err := s.check(); err != nil {
				return err
			}
			line := []string{"drill"}
			for _, o := range drills.DrillOptions() {
				if v := *values[o.Name]; v != "" {
					line = append(line, "--"+o.Name, quoted(v))
				}
			}
			s.commands = []string{strings.Join(line, " ")}
			if err := drills.CheckDrill(s.commands[0]); err != nil {
				return exit{exitUsage, err}
			}
			up.given(cmd)
			if !up.nodesGiven && up.data == "" && up.hostfile == "" {
				up.nodes = drillNodes
			}
			if up.replaceAfter == 0 && up.data == "" && includesFault(*values["faults"], drill.Replace) {
				up.replaceAfter = drillReplaceAfter
			}
			if up.registers == "" && up.data == "" && includesFault(*values["faults"], drill.Lie) {
				up.registers = "signed"
			}
			cfg, err := up.config(strings.Join(args, ""))
			if errors.As(err, new(topologyError)) {
				return exit{exitUsage, suggestDash(cmd, args, err)}
			}
			if err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
			defer stop()
			c, err := startCluster(ctx, cfg, up.quiet)
			if err != nil {
				return exit{exitNoCluster, err}
			}
			defer c.Close()
			s.own = c.own
			return s.run(ctx, c.heap, c.launcher)
		},
	}
	up.add(cmd)
	for _, o := range drills.DrillOptions() {
		placeholder, does, _ := strings.Cut(o.Does, ": ")
		values[o.Name] = cmd.Flags().String(o.Name, "", does)
		f := cmd.Flags().Lookup(o.Name)
		f.Value = namedValue{f.Value, placeholder}
	}
	cmd.Flags().StringVarP(&output, "output", "o", "table", "output format: table, json or csv")
	return cmd
}

// namedValue is a flag whose help shows a placeholder, such as FILE, instead of its Go type.
type namedValue struct {
	pflag.Value
	placeholder string
}

func (v namedValue) Type() string { return v.placeholder }

// drillReplaceAfter is the default --replace-after, in milliseconds, for a drill that replaces nodes.
const drillReplaceAfter = 1000

// includesFault reports whether a list of faults includes a kind.
func includesFault(list string, k drill.Kind) bool {
	kinds, _ := drill.ParseKinds(list) // already validated
	return slices.Contains(kinds, k)
}

// quoted quotes a value as one word of a dmalloc shell command.
func quoted(s string) string { return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"` }

// drillNodes is a drill's default number of nodes. It is large enough that no company or register has a replica on every node.
const drillNodes = 5
