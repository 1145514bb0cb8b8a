package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/core/lesson"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/registers/signed"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/internal/daemon"
	"dmalloc/internal/launcher"
	"dmalloc/internal/launcher/background"
	"dmalloc/internal/server/web"
	"dmalloc/internal/transport/auth"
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
	fl.IntVarP(&f.nodes, "nodes", "n", 0, "number of nodes (default: the number in --data or DOTFILE, otherwise 20)")
	pathVar(fl, &f.hostfile, "hostfile", "", "file that lists the hosts to run on, in Open MPI format (default: this machine)")
	f.settingsFlags.add(fl)
	pathVar(fl, &f.data, "data", "", "data directory of a persistent cluster (default: a temporary directory, deleted on exit)")
	pathVar(fl, &f.spill, "spill", "", spillUsage)
	fl.StringVar(&f.http, "http", "", "HTTP address of node 0, as HOST:PORT; node i listens on PORT+i (default: 127.0.0.1:8000 if interactive, otherwise free ports)")
	fl.IntVar(&f.port, "port", 0, "message port of node 0; node i listens on PORT+i (default: 7000 if interactive, otherwise free ports)")
	fl.StringVar(&f.agent, "agent", "ssh", "remote shell used to reach other hosts, run as AGENT HOST COMMAND…")
	fl.StringVar(&f.binary, "remote-binary", "", "path of the dmalloc binary on other hosts (default: the same as on this machine)")
	pathVar(fl, &f.certs, "certs", "", certsUsage)
	pathVar(fl, &f.tokens, "token-file", "", tokensUsage)
	fl.StringArrayVar(&f.origins, "allow-origin", nil, originsUsage)
	fl.StringArrayVar(&f.public, "public-url", nil, publicUsage)
	fl.StringSliceVar(&f.pagers, "pager-hosts", nil, pagersUsage)
	fl.BoolVar(&f.insecure, "insecure", false, insecureUsage)
	fl.BoolVar(&f.debug, "debug", false, "serve Go profiles over HTTP at /debug/pprof/ on every node")
	fl.BoolVar(&f.drills, "drills", false, "allow injected faults that can damage the data in --data, such as full disks and corrupted files")
	fl.BoolVar(&f.upgrade, "upgrade", false, "fail unless the cluster in --data can have the latest data format at once; it otherwise rises by itself")
	pathVar(fl, &f.restore, "restore", "", "restore the heap from this snapshot file, written by snap save; use - for standard input")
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
			`graph of node ids. Messages between nodes without a direct link are relayed along the shortest path:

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
	signals := []os.Signal{syscall.SIGTERM, syscall.SIGHUP}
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
		if _, err := c.launcher.Upgrade(ctx); err != nil {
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
	return s.run(ctx, c.heap, c.launcher)
}

// printBanner tells the user of a new shell how else to reach the cluster.
func (f *upFlags) printBanner(c *runningCluster, cfg launcher.Config, s *sessionFlags) {
	if s.interactive() {
		n := pageNode(c.launcher.Directory())
		page := pageAddress(n.HTTP, cfg)
		if f.generatedToken {
			page += "#token=" + cfg.Token
		}
		fmt.Fprintf(os.Stderr, "web page and HTTP API: %s\n", page)
	}
	if len(s.commands) == 0 && s.script == "" {
		n := entryNode(c.launcher.Directory())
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

// readHosts reads --hostfile. For a temporary cluster, it also chooses the number of nodes, and checks that they fit on the hosts.
func (f *upFlags) readHosts(cfg *launcher.Config) (err error) {
	cfg.Hosts, err = launcher.ReadHostfile(f.hostfile)
	if err != nil || f.data != "" { // the launcher does both for a persistent cluster, which may have a stored number of nodes
		return err
	}

	if cfg.Nodes == 0 { // one per slot, up to the default number
		slots := 0
		for _, h := range cfg.Hosts {
			slots += h.Slots
		}
		cfg.Nodes = min(slots, launcher.DefaultNodes)
		if f.learn {
			cfg.Nodes = min(slots, launcher.LearnNodes)
		}
	}
	_, err = launcher.Assign(cfg.Hosts, cfg.Nodes) // fails if the hosts have too few slots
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
	edges, warnings, err := launcher.ReadTopology(dot, n)
	for _, warning := range warnings {
		tell("dmalloc: warning: %s", warning)
	}
	if err != nil {
		return err
	}

	// Nothing else gives the number of nodes, so it follows from the highest node ID in the file. B is an edge's higher end.
	if n == 0 {
		cfg.Nodes = 1
		for _, e := range edges {
			cfg.Nodes = max(cfg.Nodes, int(e.B)+1)
		}
	}
	cfg.Topology = edges
	return nil
}

const (
	spillUsage    = "store heap pages in scratch files in this directory on each host, so that the heap can be larger than RAM (default: in memory)"
	tokensUsage   = "require a token from this file: one per line, optionally followed by role:read-only, role:read-write, or scopes such as documents:todo; # starts a comment. HTTP requests must send Authorization: Bearer TOKEN. Without --certs, other Unix users and other machines must also set DMALLOC_TOKEN to connect"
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

// runningCluster is a cluster that this process started, and a client connected to it.
type runningCluster struct {
	opts       client.Options // for additional clients
	launcher   *launcher.Launcher
	conn       *client.Conn
	heap       *client.Heap
	sharedHeap atomic.Pointer[client.Heap] // the same heap, for the launcher's goroutines, which start before it exists
	control    *launcher.Port              // where nodes and clients send their requests to the launcher
	closeOnce  sync.Once

	stopReporter context.CancelFunc // stops the goroutine that reports failovers; nil before it starts
	reporter     sync.WaitGroup
}

// startCluster starts the nodes, shows progress, and returns when every company has a leader or cannot elect one. A company without
// a leader is an error in a new cluster. In an existing one it is only reported, so that the user can repair it in the shell.
func startCluster(ctx context.Context, cfg launcher.Config, quiet bool) (_ *runningCluster, err error) {
	begin := time.Now()
	// existed is false for a new cluster. If the settings cannot be read, the launcher reports that.
	_, existed, _ := launcher.StoredSettings(cfg.Data)
	show := newProgress(os.Stderr, quiet)
	defer show.done()
	c := &runningCluster{}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()

	cfg.Progress = func(p launcher.Progress) { show.say(p.String()) }
	cfg.Notice = launcherNotices.print
	if err := c.launch(ctx, &cfg); err != nil {
		return nil, err
	}

	// leaderless describes the companies that still have no leader, and is "" if there are none.
	leaderless, err := waitForLeaders(ctx, c.heap, c.launcher, show)
	if err != nil {
		return nil, err
	}
	if !existed && leaderless == "" {
		waitForDirectoryOwners(ctx, c.heap, c.launcher.Directory(), show)
	}
	if leaderless == "" {
		c.launcher.UpgradeOwnNodes(ctx)
	}
	show.done()
	if leaderless != "" {
		if !existed { // a new cluster has nothing to repair
			return nil, fmt.Errorf("timed out after one minute: %s", leaderless)
		}
		directoryDown := c.leaderlessOwners(ctx) != nil // the directory itself has no leader
		cfg.Notice(leaderless + "; " + repairAdvice(directoryDown, cfg.Data))
	}

	reporting, stop := context.WithCancel(context.Background())
	c.stopReporter = stop
	c.reporter.Go(func() { reportFailovers(reporting, c.launcher, c.heap, cfg.Notice) }) // ends in Close

	// An existing cluster keeps its numbers of replicas. Warn if the flags ask for others.
	if cfg.Replicas != 0 || cfg.RegisterReplicas != 0 {
		if text := cfg.IgnoredReplicas(currentDirectory(ctx, c.heap)); text != "" {
			cfg.Notice(text)
		}
	}
	if !quiet {
		c.announce(ctx, cfg, existed, begin)
	}
	return c, nil
}

// launch opens the control port, starts the nodes, and connects a client to them. After an error, the caller must close c.
func (c *runningCluster) launch(ctx context.Context, cfg *launcher.Config) error {
	opts, err := clientOptions(cfg.Certs, certs.Launcher)
	if err != nil {
		return err
	}
	opts.Token = cfg.Token
	if opts.Certs != nil {
		warnOfExpiry(opts, cfg)
	}

	c.control, err = launcher.Listen(opts, auth.NewGuard(cfg.Tokens).OrOwner(cfg.Insecure))
	if err != nil {
		return err
	}
	c.opts = opts
	cfg.Control = c.control.Address()
	c.setCallbacks(cfg)

	c.launcher, err = launcher.Start(ctx, *cfg)
	if err != nil {
		return err
	}
	c.control.Serve(c.launcher)

	// The launcher's own client calls the launcher directly for its events (Chronicle), the nodes' states and the injected faults.
	asLauncher := opts
	asLauncher.Launcher = true
	asLauncher.Chronicle = c.launcher.Chronicle
	d := c.launcher.Directory()
	home := entryNode(c.launcher.Directory()).ID // the node through which the client enters the cluster
	c.conn, err = client.Connect(d, home, c.launcher.Nodes, c.launcher.Faults, asLauncher)
	if err != nil {
		return err
	}
	c.heap = c.conn.Heap
	c.sharedHeap.Store(c.heap)
	c.launcher.OnPeers(c.conn.SetPeers) // tell the client whenever a node's address changes
	return nil
}

// warnOfExpiry prints a notice if the launcher's certificate expires soon.
func warnOfExpiry(opts client.Options, cfg *launcher.Config) {
	until := opts.Certs.Expires()
	if time.Until(until) >= health.RenewalTime {
		return
	}

	advice := fmt.Sprintf("run `dmalloc certs %s --renew` to renew the certificates", cfg.Certs)
	if !until.Before(opts.Certs.AuthorityExpires()) { // a renewed certificate would last no longer
		advice = health.ReplaceAdvice
	}
	cfg.Notice(fmt.Sprintf("the launcher's certificate expires on %s; %s", until.UTC().Format(time.DateOnly), advice))
}

// setCallbacks gives the launcher the functions through which it uses the cluster. It may call some before the client exists.
func (c *runningCluster) setCallbacks(cfg *launcher.Config) {
	// Retire records in the directory that a node has lost its disk, and returns as a new incarnation.
	cfg.Retire = func(ctx context.Context, id message.NodeID, incarnation uint64) error {
		return c.heap.Change(ctx, message.RETIRE, message.Node{ID: id, Incarnation: incarnation})
	}
	cfg.LeaderlessOwners = c.leaderlessOwners
	cfg.FaultPlanner = planMonkeyFaults

	// The launcher adds and removes nodes through Registry, and its monkey observes the cluster through Witness. Both are the
	// client. Until that exists, they must return a plain nil, because a nil pointer would make an interface that is not nil.
	cfg.Registry = func() launcher.Registry {
		if h := c.sharedHeap.Load(); h != nil {
			return h
		}
		return nil
	}
	cfg.Witness = func() launcher.Observer {
		if h := c.sharedHeap.Load(); h != nil {
			return h
		}
		return nil
	}
}

// announce prints the warnings and the summary of a cluster whose start began at begin. existed is false for a new cluster.
func (c *runningCluster) announce(ctx context.Context, cfg launcher.Config, existed bool, begin time.Time) {
	d := c.launcher.Directory() // the launcher's own copy, whereas currentDirectory asks the nodes
	for _, text := range startupWarnings(ctx, c.heap, d, cfg.Hosts) {
		cfg.Notice(text)
	}
	memory := d.Memory(d.Present()[0].ID)
	memoryWarning := daemon.MemoryWarning(os.DirFS("/"), memory, cfg.Spill)
	if memoryWarning != "" && len(cfg.Hosts) == 0 { // it describes only this machine
		cfg.Notice(memoryWarning)
	}

	// d has only the companies with which the cluster was created. The first company is the directory.
	companies := currentDirectory(ctx, c.heap).Companies[1:]
	each := ""
	if len(companies) > 1 {
		each = " each"
	}
	scheme := "http"
	if c.opts.Certs != nil {
		scheme = "https"
	}
	http := fmt.Sprintf("HTTP at %s://%s; ", scheme, entryNode(d).HTTP)
	// up sets DefaultPorts if it is interactive, and Restart with --detach. An interactive shell's banner shows the URL instead.
	if interactive := cfg.DefaultPorts && !cfg.Restart; interactive {
		http = ""
	}
	tell("%s, %s of %s with %s%s, up in %.1f s; %s%s",
		plural.Count(len(d.Present()), "node"),
		plural.Count(len(companies), "company"),
		describeCapacities(companies),
		plural.Count(len(companies[0].Owners), "owner"), each,
		time.Since(begin).Seconds(), http, describeStorage(cfg, existed))

	if s := d.Settings; s.Learn {
		heartbeat := time.Duration(s.Heartbeat*s.Tick) * time.Millisecond
		tell("--learn: the leader sends a heartbeat every %v, and followers time out after %v to %v",
			heartbeat, s.ElectionTimeout(), 2*s.ElectionTimeout())
		if s.Nodes == lesson.Nodes {
			tell("type `lesson 1` to start the guided lessons on Raft; `lesson` lists them")
		} else {
			tell("for the guided lessons on Raft, start a cluster of %d nodes with --learn", lesson.Nodes)
		}
	}

	replicas := currentDirectory(ctx, c.heap).Registers.Replicas
	if cfg.RegisterReplicas != 0 && replicas < launcher.DefaultRegisters { // the user has asked for fewer than 3
		tell("%s", fewReplicas(replicas))
	} else if d.Settings.Signed {
		tell("registers are signed: each has %d replicas, of which %d may be Byzantine or down", replicas, signed.MaxFaulty(replicas))
	}
}

// entryNode returns the node through which clients enter the cluster: the first one that has an address. A node that lost its files
// has none. If no node has an address, entryNode returns the first node.
func entryNode(d *message.Directory) message.Node {
	nodes := d.Present()
	started := slices.IndexFunc(nodes, func(n message.Node) bool { return n.Address != "" })
	return nodes[max(started, 0)]
}

// pageNode returns the node whose web page the launcher announces. A page has to reload when its node fails. With --learn the
// user is likely to kill the first leader, node 0, so pageNode then chooses the last node.
func pageNode(d *message.Directory) message.Node {
	if nodes := d.Present(); d.Settings.Learn && nodes[len(nodes)-1].HTTP != "" {
		return nodes[len(nodes)-1]
	}
	return entryNode(d)
}

// fewReplicas returns the warning for registers with only one or two replicas.
func fewReplicas(r int) string {
	if r == 1 {
		return "each register has 1 replica: it is unavailable while its node is down, and is lost if that node's disk fails"
	}
	return "each register has 2 replicas: it is unavailable while either node is down; use 3 replicas to tolerate one failure"
}

// describeStorage describes where the data is stored. It points out a new cluster, in case the user misspelled an existing directory.
func describeStorage(cfg launcher.Config, existed bool) string {
	switch {
	case cfg.Data == "":
		return "data is deleted on exit (use --data DIR to keep it)"
	case existed:
		return "data is stored in " + cfg.Data
	}
	return "data is stored in " + cfg.Data + " (new cluster)"
}

// Close stops the cluster and releases all its resources.
func (c *runningCluster) Close() {
	c.closeOnce.Do(func() {
		if c.stopReporter != nil {
			c.stopReporter()
			c.reporter.Wait()
		}
		if c.conn != nil {
			_ = c.conn.Close()
		}
		if c.launcher != nil {
			_ = c.launcher.Close()
		}
		if c.control != nil {
			c.control.Close()
		}
	})
}

// progress shows a status line that is rewritten in place on a terminal. Elsewhere it prints nothing, because scripts want only results.
type progress struct {
	w     io.Writer
	tty   bool
	width int
	mu    sync.Mutex
	last  string // the line that is on the screen
	over  bool   // done has been called
}

func newProgress(f *os.File, quiet bool) *progress {
	width := columns(f)
	return &progress{w: f, tty: !quiet && width > 0, width: width}
}

// say replaces the status line.
func (p *progress) say(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tty && !p.over && text != p.last {
		// Erase the line first. The text must not wrap, or the next call could not erase it.
		fmt.Fprintf(p.w, "\r\033[K%s", tty.Clip(text, p.width-1))
		p.last = text
	}
}

// done erases the status line, and ignores all later ones.
func (p *progress) done() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tty && !p.over && p.last != "" {
		fmt.Fprint(p.w, "\r\033[K")
	}
	p.over = true
}

// describeCapacities returns the capacity of the companies, or its range if they differ.
func describeCapacities(companies []message.Company) string {
	least := companies[0].Capacity
	most := companies[0].Capacity
	for _, c := range companies {
		least = min(least, c.Capacity)
		most = max(most, c.Capacity)
	}
	if least == most {
		return message.RoughSize(most)
	}
	return message.RoughSize(least) + " to " + message.RoughSize(most)
}
