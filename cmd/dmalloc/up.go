package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"dmalloc/cmd/internal/flags"
	"dmalloc/cmd/internal/running"
	"dmalloc/internal/launcher"
	"dmalloc/internal/launcher/background"
	"dmalloc/internal/server/web"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
)

// upFlags are the flags of the commands that start a cluster.
type upFlags struct {
	settingsFlags
	nodes    int
	hostfile string
	data     string
	spill    string
	http     string
	port     int
	agent    string
	binary   string
	certs    string
	tokens   string
	origins  []string
	public   []string
	pagers   []string
	insecure bool
	debug    bool
	drills   bool
	quiet    bool
	upgrade  bool
	restore  string
	detach   bool
	learn    bool
	listen   string

	nodesGiven     bool // -n was set explicitly, so zero does not mean the default
	generatedToken bool // tokens is not the value of --token-file, but the file that tokenFileFor has chosen
}

// given notes which of the flags were on the command line.
func (f *upFlags) given(cmd *cobra.Command) {
	f.settingsFlags.given(cmd)
	f.nodesGiven = cmd.Flags().Changed("nodes")
}

func (f *upFlags) add(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.IntVarP(&f.nodes, "nodes", "n", 0, "number of nodes (default: the number in --data or DOTFILE, otherwise one per slot of --hostfile, up to 20)")
	flags.PathVar(fl, &f.hostfile, "hostfile", "", "file that lists the hosts to run on, in Open MPI format (default: this machine)")
	f.settingsFlags.add(fl)
	flags.PathVar(fl, &f.data, "data", "", "data directory of a persistent cluster (default: a temporary directory, deleted on exit)")
	flags.PathVar(fl, &f.spill, "spill", "", spillUsage)
	fl.StringVar(&f.http, "http", "", "HTTP address of node 0, as HOST:PORT; node i listens on PORT+i (default: 127.0.0.1:8000 if interactive, otherwise free ports)")
	fl.IntVar(&f.port, "port", 0, "message port of node 0; node i listens on PORT+i (default: 7000 if interactive, otherwise free ports)")
	fl.StringVar(&f.agent, "agent", "ssh", "remote shell used to reach other hosts, run as AGENT HOST COMMAND…")
	fl.StringVar(&f.binary, "remote-binary", "", remoteBinaryUsage)
	flags.PathVar(fl, &f.certs, "certs", "", certsUsage)
	flags.PathVar(fl, &f.tokens, "token-file", "", tokensUsage)
	fl.StringArrayVar(&f.origins, "allow-origin", nil, originsUsage)
	fl.StringArrayVar(&f.public, "public-url", nil, publicUsage)
	fl.StringSliceVar(&f.pagers, "pager-hosts", nil, pagersUsage)
	fl.BoolVar(&f.insecure, "insecure", false, insecureUsage)
	fl.BoolVar(&f.debug, "debug", false, "serve Go profiles over HTTP at /debug/pprof/ on every node")
	fl.BoolVar(&f.drills, "drills", false, "allow injected faults that can damage the data in --data, such as full disks and corrupted files")
	fl.BoolVar(&f.upgrade, "upgrade", false, "fail unless the cluster in --data can have the latest data format at once; it otherwise rises by itself")
	flags.PathVar(fl, &f.restore, "restore", "", "restore the heap from this snapshot file, written by snap save; use - for standard input")
	fl.BoolVarP(&f.quiet, "quiet", "q", false, "suppress startup and shutdown messages")
}

// upCommand starts a cluster, opens a shell on it, and stops it.
func upCommand() *cobra.Command {
	var f upFlags
	var s sessionFlags
	cmd := &cobra.Command{
		Use:   "up [DOTFILE]",
		Short: "start a cluster and open a shell on it",
		Long: `Start the nodes as separate processes, wait until every company (shard) has a leader, and open a shell. ` +
			`Exiting the shell stops all nodes. If a company in --data has lost its majority, the shell still opens, so that ` +
			`you can repair it.

With --detach, return when the cluster is ready and leave it running. Use ` + "`dmalloc shell --data DIR`" + ` to open a ` +
			`shell on it, and ` + "`dmalloc down --data DIR`" + ` to stop it. The launcher logs to DIR/launcher.log.

By default every node has a direct link to every other. DOTFILE defines a different topology as an undirected ` +
			`graph. Its nodes are numbered from 0, or else get their ids in order of appearance. Messages between nodes without a direct link are relayed along the shortest path:

  graph net { 0 -- 1; 1 -- 2 [latency="20ms"]; }`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := s.check(); err != nil {
				return err
			}
			f.given(cmd)

			var p presence // records the launcher in its data directory, so that other commands can find it
			if f.detach {
				if err := f.checkDetach(cmd); err != nil {
					return err
				}
				// The command runs twice: in the user's process, and again in the background process that the first one starts.
				p.child = background.Started() // nil in the user's process
				if p.child == nil {
					return detach(&s)
				}
			}
			err := f.run(cmd.Context(), strings.Join(args, ""), &s, &p) // args is empty, or has only DOTFILE
			p.close(err)
			return err
		},
	}

	f.add(cmd)
	cmd.Flags().BoolVarP(&f.detach, "detach", "d", false, "run the cluster in the background instead of opening a shell, and restart nodes that crash; requires --data")
	cmd.Flags().BoolVar(&f.learn, "learn", false, "start a cluster for watching Raft: one company on all nodes (5 by default), an election timeout of 3 to 6 s, constant heartbeats, and no automatic replacement of nodes or rebalancing of leaders")
	cmd.Flags().StringVar(&f.listen, "listen", "", "HOST or HOST:PORT on which the nodes of a one-machine cluster accept messages, so that other hosts can connect and join; node i listens on PORT+i (default: 127.0.0.1)")
	s.add(cmd)
	cmd.SetHelpFunc(upHelp)
	return cmd
}

// run starts the launcher, and returns when it has stopped. dot is the topology file, if there is one.
func (f *upFlags) run(ctx context.Context, dot string, s *sessionFlags, p *presence) error {
	cfg, err := f.config(dot)
	if err != nil {
		return err
	}
	cfg.Opened = p.open                // claims the data directory once the launcher has locked it
	cfg.Restart = f.detach             // restart nodes that crash
	cfg.Restoring = f.restore != ""    // the new cluster counts as unfinished until c.restore has succeeded
	cfg.DefaultPorts = s.interactive() // scripts get free ports instead, because several may run at once
	signals := platform.StopSignals()
	if f.detach {
		cfg.DefaultPorts = p.child.Note == "true" // whether the caller of --detach is interactive
		signals = append(signals, syscall.SIGINT)
		s.commands = []string{""} // no shell will run; this only tells openRestore that standard input is free for --restore -
	}

	snapshot, err := f.openRestore(s)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(ctx, signals...)
	defer stop()
	c, err := startCluster(ctx, cfg, f.quiet)
	if err != nil {
		return startExit(err)
	}
	defer c.Close()

	if err := c.restore(ctx, snapshot, f.quiet); err != nil {
		return err
	}
	if f.upgrade {
		if _, err := c.Launcher.Upgrade(ctx); err != nil {
			return startExit(err)
		}
	}

	// The cluster is ready. Record its addresses in the data directory, and then either stay in the background or run the shell.
	withdraw := p.publish(c, f.certs, f.tokens)
	defer withdraw()
	if f.generatedToken && !f.quiet {
		tell("%s", generatedTokenNotice(f.tokens))
	}
	if f.detach {
		return p.serve(ctx, c, f)
	}
	s.opts = c.opts
	s.opts.Launcher = true // the clients of `demo` and `drill` are the shell's own, and must not count as other programs
	s.tokenFile = f.tokens
	if !f.quiet {
		f.printBanner(c, cfg, s)
	}
	return s.run(ctx, c.Heap, c.Launcher)
}

// printBanner tells the user of a new shell how else to reach the cluster.
func (f *upFlags) printBanner(c *runningCluster, cfg launcher.Config, s *sessionFlags) {
	if s.interactive() {
		n := pageNode(c.Launcher.Directory())
		page := pageAddress(n.HTTP, cfg)
		if f.generatedToken {
			page += "#token=" + cfg.Token
		}
		fmt.Fprintf(os.Stderr, "web page and HTTP API: %s%s\n", page, onlyOnItsHost(n))
	}
	if len(s.commands) == 0 && s.script == "" {
		n := running.EntryNode(c.Launcher.Directory())
		fmt.Fprintf(os.Stderr, "to open another shell: %s\n", shellCommandLine(n.Address, cfg.Certs))
	}
	if s.interactive() {
		fmt.Fprintln(os.Stderr, "type `h` for help")
	}
}

// config validates the flags and builds the launcher's configuration. An error means that the command line is invalid.
func (f *upFlags) config(dot string) (launcher.Config, error) {
	cfg := launcher.Config{
		Nodes:        f.nodes,
		Data:         f.data,
		Port:         f.port,
		HTTP:         f.http,
		RemoteShell:  f.agent,
		RemoteBinary: f.binary,
		Debug:        f.debug,
		Certs:        f.certs,
		Insecure:     f.insecure,
		Drills:       f.drills,
		Spill:        f.spill,
		Learn:        f.learn,
	}

	if err := f.settingsFlags.apply(&cfg); err != nil {
		return cfg, err
	}
	if f.nodesGiven && f.nodes < 1 {
		return cfg, usage("invalid -n %d: a cluster needs at least one node", f.nodes)
	}
	if f.port < 0 || f.port > 65535 {
		return cfg, usage("invalid --port %d: expected 1 to 65535", f.port)
	}
	err := f.applyListen(&cfg)
	if err != nil {
		return cfg, err
	}

	cfg.Origins, err = readOrigins("allow-origin", f.origins)
	if err != nil {
		return cfg, err
	}
	cfg.PublicURLs, err = readOrigins("public-url", f.public)
	if err != nil {
		return cfg, err
	}
	cfg.Pagers, err = readPagerHosts(f.pagers)
	if err != nil {
		return cfg, err
	}
	for _, warning := range exposedTokens(pagerTokenFiles(f.pagers)) {
		tell("dmalloc: warning: %s", warning)
	}
	tokenFile, err := useTokenFile(&cfg, f.tokens)
	if err != nil {
		return cfg, err
	}
	if tokenFile != f.tokens {
		f.tokens = tokenFile
		f.generatedToken = true
	}
	eachNode := launcher.NodeConfig{PublicURLs: cfg.PublicURLs, Tokens: cfg.Tokens, Certs: cfg.Certs, Insecure: cfg.Insecure}
	if err := eachNode.CheckProxy(); err != nil {
		return cfg, exit{exitUsage, err}
	}

	if dot != "" {
		if err := f.readTopology(&cfg, dot); err != nil {
			return cfg, exit{exitUsage, topologyError{err}}
		}
	}
	if f.hostfile != "" {
		if err := f.readHosts(&cfg); err != nil {
			return cfg, exit{exitUsage, err}
		}
	}
	if f.http != "" {
		if _, _, err := net.SplitHostPort(f.http); err != nil {
			return cfg, usage("invalid --http %s: expected HOST:PORT, such as 127.0.0.1:8000", f.http)
		}
	}
	return cfg, nil
}

// readHosts reads --hostfile, and checks that a temporary cluster fits on the hosts.
func (f *upFlags) readHosts(cfg *launcher.Config) (err error) {
	cfg.Hosts, err = launcher.ReadHostfile(f.hostfile)
	if err != nil || f.data != "" { // the launcher checks a persistent cluster, which may have a stored number of nodes
		return err
	}
	_, err = launcher.Assign(cfg.Hosts, cfg.NewNodes())
	return err
}

// topologyError marks an error in reading DOTFILE.
type topologyError struct{ error }

func (e topologyError) Unwrap() error { return e.error }

// readTopology reads the topology from a DOT file. The file also sets the number of nodes, unless -n or the data directory does.
func (f *upFlags) readTopology(cfg *launcher.Config, dot string) error {
	// `dmalloc up 5` is a likely mistake for `dmalloc up -n 5`.
	if count, err := strconv.ParseUint(dot, 10, 64); err == nil {
		if _, err := os.Stat(dot); errors.Is(err, os.ErrNotExist) {
			return message.Errorf(message.InvalidArgument,
				"topology file %s does not exist; to set the number of nodes, use `-n %d`", message.Quote(dot), count)
		}
	}

	n := f.nodes
	if n == 0 && f.data != "" {
		if stored, ok, err := launcher.StoredSettings(f.data); err == nil && ok {
			n = stored.Nodes
		}
	}
	topology, err := launcher.ReadTopology(dot, n)
	for _, warning := range topology.Warnings {
		tell("dmalloc: warning: %s", warning)
	}
	if err != nil {
		return err
	}
	if mapping := topology.Mapping(); mapping != "" {
		tell("dmalloc: in %s, %s", dot, mapping)
	}

	if n == 0 {
		cfg.Nodes = topology.Nodes
	}
	cfg.Topology = topology.Edges
	return nil
}

const (
	remoteBinaryUsage = "path of the dmalloc binary on other hosts (default: the same as on this machine)"

	spillUsage    = "store heap pages in scratch files in this directory on each host, so that the heap can be larger than RAM (default: in memory)"
	tokensUsage   = "require a token from this file: one per line, optionally followed by role:read-only, role:read-write, or scopes such as documents:todo; # starts a comment. The value auto stands for a file with a random token, which dmalloc creates. HTTP requests must send Authorization: Bearer TOKEN. Without --certs, other Unix users and other machines must also set DMALLOC_TOKEN to connect"
	originsUsage  = "allow web pages from this origin, such as https://app.example, to use documents over HTTP (CORS); repeatable"
	publicUsage   = "URL at which a reverse proxy serves the cluster, such as https://heap.example; nodes accept it as Host and Origin; requires --token-file, --certs or --insecure; repeatable"
	insecureUsage = "without certificates, allow non-loopback addresses; without --token-file too, admit anyone who can connect, with full access (default: only this Unix user and root)"
)

// readOrigins parses the values of a flag that takes web origins.
func readOrigins(flag string, given []string) ([]string, error) {
	out := make([]string, len(given))
	for i, s := range given {
		var err error
		out[i], err = web.ParseOrigin(s)
		if err != nil {
			return nil, usage("--%s: %v", flag, err)
		}
	}
	return out, nil
}

// startExit maps a failure to start a cluster to an exit status. A configuration that would expose the cluster is a usage error.
func startExit(err error) error {
	var e exit
	var exposed *launcher.ExposureError
	switch {
	case errors.As(err, &e):
		return e
	case errors.As(err, &exposed):
		return exit{exitUsage, err}
	}
	return exit{exitNoCluster, err}
}
