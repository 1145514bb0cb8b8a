package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/lab/drill"
	"dmalloc/internal/launcher"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/drills"
)

// dialer returns a function that creates more clients of heap's cluster, each with its own connections. The function's argument
// node is the node through which the new client enters the cluster. message.NoNode selects the same one that heap uses.
func dialer(heap *client.Heap, opts client.Options) repl.Dialer {
	opts.Spread = true // allocate in all companies, instead of filling one after another, so that a drill exercises all of them
	return func(ctx context.Context, node message.NodeID) (api.Heap, func(), error) {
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
		c, err := client.Connect(d, node, nil, nil, opts) // without the functions that ask the launcher for node states and faults
		if err != nil {
			return nil, nil, err
		}
		// Give the new client the current addresses, in case those in the directory are outdated.
		peers := make([]message.Node, len(nodes))
		for i, n := range nodes {
			peers[i] = message.Node{ID: n.ID, Address: n.Address, HTTP: n.HTTP}
		}
		c.SetPeers(peers)
		return c.Heap, func() { _ = c.Close() }, nil
	}
}

// drillFlags are the flags of `dmalloc drill`.
type drillFlags struct {
	up      upFlags
	output  string
	options map[string]*string // the options of the shell's drill command, by name
}

// drillCommand starts a cluster, runs a drill on it and stops it.
func drillCommand() *cobra.Command {
	f := drillFlags{options: map[string]*string{}}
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
		RunE: f.run,
	}

	f.up.add(cmd)
	// Each option of the shell's drill command becomes a flag. Its description has the form "PLACEHOLDER: what it does".
	for _, o := range drills.DrillOptions() {
		placeholder, does, _ := strings.Cut(o.Does, ": ")
		f.options[o.Name] = cmd.Flags().String(o.Name, "", does)
		flag := cmd.Flags().Lookup(o.Name)
		flag.Value = namedValue{flag.Value, placeholder}
	}
	cmd.Flags().StringVarP(&f.output, "output", "o", "table", "output format: table, json or csv")
	return cmd
}

// run starts a cluster, and runs a shell on it whose only command is the drill.
func (f *drillFlags) run(cmd *cobra.Command, args []string) error {
	s := sessionFlags{
		output:  f.output,
		timeout: 5 * time.Second,
		color:   "auto",
		yes:     true,
	}
	args, s.drillCommand = splitAtDash(cmd, args)
	if cmd.ArgsLenAtDash() >= 0 {
		if err := checkProgram(s.drillCommand); err != nil {
			return err
		}
	}
	if err := s.check(); err != nil {
		return err
	}

	// Build the shell's command, and check it before the cluster is started.
	line := f.shellLine()
	if err := drills.CheckDrill(line); err != nil {
		return exit{exitUsage, err}
	}
	s.commands = []string{line}

	f.up.given(cmd)
	f.setClusterDefaults()
	cfg, err := f.up.config(strings.Join(args, "")) // args is empty, or has only DOTFILE
	if errors.As(err, new(topologyError)) {         // what was taken for DOTFILE may be a command that lacks its --
		return exit{exitUsage, suggestDash(cmd, args, err)}
	}
	if err != nil {
		return err
	}
	if len(s.drillCommand) > 0 {
		spreadAllData(&cfg)
	}

	ctx, stop := signal.NotifyContext(cmd.Context(), platform.StopSignals(os.Interrupt)...)
	defer stop()
	s.tokenFile = f.up.tokens
	c, err := startCluster(ctx, cfg, f.up.quiet)
	if err != nil {
		return exit{exitNoCluster, err}
	}
	defer c.Close()
	s.opts = c.opts
	return s.run(ctx, c.Heap, c.Launcher)
}

// shellLine returns the shell command that runs the drill.
func (f *drillFlags) shellLine() string {
	words := []string{"drill"}
	for _, o := range drills.DrillOptions() {
		if v := *f.options[o.Name]; v != "" {
			words = append(words, "--"+o.Name, quoted(v))
		}
	}
	return strings.Join(words, " ")
}

// setClusterDefaults chooses the settings that suit the drill, where the user has chosen none. A persistent cluster keeps its own.
func (f *drillFlags) setClusterDefaults() {
	up := &f.up
	if up.data != "" {
		return
	}

	faults := *f.options["faults"]
	if !up.nodesGiven && up.hostfile == "" {
		up.nodes = drillNodes
	}
	if up.replaceAfter == 0 && includesFault(faults, drill.Replace) {
		up.replaceAfter = drillReplaceAfter
	}
	if up.registers == "" && includesFault(faults, drill.Lie) { // only signed registers tolerate replicas that lie
		up.registers = "signed"
	}
}

// spreadAllData turns packing off in a temporary cluster, by stating the usual number of companies. The drill's own clients spread
// their data anyway. A user's program would otherwise keep its data in one company, which most faults would miss.
func spreadAllData(cfg *launcher.Config) {
	if cfg.Data == "" && cfg.Companies == 0 {
		memory := cmp.Or(cfg.Memory, launcher.DefaultMemory)
		cfg.Companies = ring.Companies(cfg.NewNodes(), memory)
	}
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
func quoted(s string) string {
	escaper := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	return `"` + escaper.Replace(s) + `"`
}

// drillNodes is a drill's default number of nodes. It is large enough that no company or register has a replica on every node.
const drillNodes = 5
