package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/core/text"
	"dmalloc/internal/daemon"
	"dmalloc/internal/launcher"
	"dmalloc/internal/server/web"
	"dmalloc/internal/transport/seeds"
	"dmalloc/message"
)

// `dmalloc node` runs in one of two modes. A standalone node has --peers or --join, and takes its settings from flags, the
// environment and a configuration file. A launched node was started by `dmalloc up`, and gets its configuration as JSON.

// nodeFlags are the flags of `dmalloc node`.
type nodeFlags struct {
	settingsFlags
	peers, join                   string
	listen, advertise, http, host string
	zone                          string
	data, spill, config           string
	certs, tokens                 string
	origins, public, pagers       []string
	insecure, debug, drills       bool
	logLevel, logFormat           choice

	sources *nodeConfig // fills in flags from the environment and the configuration file, and knows where each value came from
	stderr  io.Writer   // the original standard error, before the method process captures it for a JSON log
}

// choice is a flag that takes one of a few words, in any case.
type choice struct {
	value string
	words []string
}

func (c *choice) String() string { return c.value }
func (c *choice) Type() string   { return "string" }
func (c *choice) Set(text string) error {
	text = strings.ToLower(text)
	if !slices.Contains(c.words, text) {
		last := len(c.words) - 1
		return fmt.Errorf("expected %s or %s", strings.Join(c.words[:last], ", "), c.words[last])
	}
	c.value = text
	return nil
}

func (f *nodeFlags) add(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringVar(&f.peers, "peers", "", "message addresses of all nodes of the cluster, including this one, as HOST:PORT,HOST:PORT,…")
	fl.StringVar(&f.join, "join", "", "join a running cluster as an additional node, through any of these HOST:PORT,HOST:PORT,…")
	flags.PathVar(fl, &f.data, "data", "", "data directory; required with --peers (default with --join: a temporary directory, so that every start joins as a new node)")
	fl.StringVar(&f.listen, "listen", "", "HOST:PORT of the message port (default: this node's entry in --peers; with --join, a free port)")
	fl.StringVar(&f.advertise, "advertise", "", "HOST:PORT at which other nodes and clients reach the message port (default: this node's entry in --peers, or --listen)")
	fl.StringVar(&f.http, "http", "", "HTTP address, as HOST:PORT (default: 127.0.0.1 and the message port plus 1000; with --join, a free port)")
	fl.StringVar(&f.host, "host", "", "name of this host; replicas are placed on different hosts where possible")
	fl.StringVar(&f.zone, "zone", "", "name of this host's availability zone or rack; replicas are placed in different zones where possible (default: the node's last zone)")
	f.settingsFlags.add(fl)
	flags.PathVar(fl, &f.spill, "spill", "", spillUsage)
	flags.PathVar(fl, &f.config, "config", "", "configuration file, with lines such as DMALLOC_DATA=/var/lib/dmalloc")
	flags.PathVar(fl, &f.certs, "certs", "", certsUsage)
	ignoreEnvironment(fl, "certs") // nodeConfig reads it, unless a launcher has started the node
	flags.PathVar(fl, &f.tokens, "token-file", "", tokensUsage)
	fl.StringArrayVar(&f.origins, "allow-origin", nil, originsUsage)
	fl.StringArrayVar(&f.public, "public-url", nil, publicUsage)
	fl.StringSliceVar(&f.pagers, "pager-hosts", nil, pagersUsage)
	fl.BoolVar(&f.insecure, "insecure", false, insecureUsage)
	fl.BoolVar(&f.drills, "drills", false, "allow injected faults on this node")
	fl.BoolVar(&f.debug, "debug", false, "serve Go profiles over HTTP at /debug/pprof/")
	f.logLevel.words = []string{"debug", "info", "warn", "error"}
	f.logFormat.words = []string{"text", "json"}
	fl.Var(&f.logLevel, "log-level", "lowest level that is logged: debug, info, warn or error (default info)")
	fl.Var(&f.logFormat, "log-format", "format of the log on standard error: text or json (default text)")
}

// standaloneOnly are the flags that a launcher's node gets from its configuration instead.
var standaloneOnly = []string{"data", "listen", "advertise", "http", "host", "zone", "spill", "drills",
	"memory", "replicas", "companies", "register-replicas", "registers", "replace-after", "cache", "write-back", "runs", "acks"}

// nodeCommand runs one node, as a service or for a launcher.
func nodeCommand() *cobra.Command {
	f := nodeFlags{stderr: os.Stderr}
	cmd := &cobra.Command{
		Use:   "node --peers A,B,C --data DIR | node --join HOST:PORT",
		Short: "run a single node as a service",
		Long: `Run a single node until it receives SIGTERM. It needs no launcher, so systemd or a container can run it.
SIGHUP reloads the token file and the certificates.

With --peers, run the same command on every host, in any order. Empty nodes wait until all listed nodes are up,
and then create a cluster. A node with data starts immediately, and looks for the others at their last known
addresses and at --peers. A node that has lost its data directory rejoins and copies its data from the others.

With --join, an empty node joins a running cluster under a new id, and never creates one.

A node that is down for longer than --replace-after loses its replicas to other nodes, but can return. To remove
a node permanently, run ` + "`node remove ID`" + ` in a shell.

Every option can also be set in the environment or in the file of --config: --log-level is DMALLOC_LOG_LEVEL in both.
Options take precedence over the environment, and the environment over the file.

Without --peers and --join, the node runs as the launcher (` + "`dmalloc up`" + `) starts it. It reads its configuration as one
line of JSON from --config or standard input, followed by a {"peers":[…]} line on standard input whenever peer
addresses change. It prints {"event":"listening",…}, {"event":"ready"} and {"event":"failed",…} on standard output.`,
		Args: func(cmd *cobra.Command, args []string) error { return f.refuse(cmd, cobra.NoArgs(cmd, args)) },
		RunE: func(cmd *cobra.Command, _ []string) error { return f.report(f.run(cmd)) },
	}
	f.add(cmd)
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return f.refuse(cmd, suggestFlag(cmd, err)) })
	return cmd
}

// run fills in the flags from the environment and the configuration file, and runs the node on its own or for a launcher.
func (f *nodeFlags) run(cmd *cobra.Command) error {
	syscall.Umask(0o077) // Dragonboat would create files that others can read, and --data may be open to them
	f.sources = newNodeConfig(cmd.Flags(), os.Environ())
	if err := f.sources.load(); err != nil {
		return err
	}
	f.given(cmd) // notes which of the cluster's settings were set explicitly
	if f.peers != "" || f.join != "" {
		return f.runStandalone(cmd.Context())
	}

	// Neither flag has a value. Unless a launcher has started this node, that is a mistake.
	for _, name := range []string{"join", "peers"} {
		if cmd.Flags().Changed(name) {
			return usage("--%s is empty; specify HOST:PORT addresses of the cluster's nodes (run `nodes` to list them)", name)
		}
	}
	if !f.sources.launched { // --config names a file of settings, and not a launcher's JSON
		return usage("%s names no cluster; set DMALLOC_PEERS to the addresses of all its nodes, or DMALLOC_JOIN to join a running cluster", f.config)
	}
	for _, name := range standaloneOnly {
		if cmd.Flags().Changed(name) {
			return usage("--%s requires --join or --peers", name)
		}
	}
	return f.runLaunched(cmd.Context())
}

// logOptions returns the log options. level applies unless --log-level is set.
func (f *nodeFlags) logOptions(level slog.Level) daemon.LogOptions {
	_ = level.UnmarshalText([]byte(f.logLevel.value)) // the empty text leaves it unchanged
	return daemon.LogOptions{Level: level, JSON: f.logFormat.value == "json", Launched: f.sources.launched}
}

// process opens the log, and returns the daemon.Process that will run the node. level applies unless --log-level is set. With a
// JSON log, whatever else is written to standard error is captured and logged, so that every line is JSON.
func (f *nodeFlags) process(level slog.Level) daemon.Process {
	o := f.logOptions(level)
	p := daemon.NewProcess(version(), f.stderr, o)
	if o.JSON {
		if err := daemon.CaptureStderr(p.Log); err != nil {
			p.Log.Warn("lines from child processes will not be JSON", "error", err)
		}
	}
	for _, warning := range exposedTokens(f.tokenFiles()) {
		p.Log.Warn(warning)
	}
	return p
}

// tokenFiles returns the files from which the node has read tokens, other than --token-file.
func (f *nodeFlags) tokenFiles() []string {
	files := pagerTokenFiles(f.pagers)
	if f.sources.values[tokenVariable] != "" { // the configuration file contains a token
		files = append(files, f.sources.file)
	}
	return files
}

// refuse reports a mistake on the command line, as JSON if that is the log's format. Cobra finds such mistakes before run is
// called, so refuse has to load the environment and the configuration file itself.
func (f *nodeFlags) refuse(cmd *cobra.Command, err error) error {
	if err == nil {
		return nil
	}
	f.sources = newNodeConfig(cmd.Flags(), os.Environ())
	_ = f.sources.load() // only the log format matters here
	if f.logFormat.value != "json" {
		return err
	}
	return f.report(usage("%v; see %s --help", err, cmd.CommandPath()))
}

// report completes the error that ends a node, by adding where the flags that it names were set. If the log is JSON, report also
// logs the error and removes its text, so that main prints nothing.
func (f *nodeFlags) report(err error) error {
	e, ok := errors.AsType[exit](err)
	if !ok || e.err == nil {
		return err
	}
	e.err = f.sources.locate(e.err)
	if o := f.logOptions(slog.LevelError); o.JSON {
		daemon.NewLogger(f.stderr, o).Error("node failed", "error", e.err, "exit_status", e.status)
		e.err = nil
	}
	return e
}

// apply adds the flags that apply in both modes to a node's configuration. It returns the token that the node presents to other
// nodes: the one with full access from --token-file, or else DMALLOC_TOKEN.
func (f *nodeFlags) apply(cfg *launcher.NodeConfig) (token string, err error) {
	origins, err := readOrigins("allow-origin", f.origins)
	if err != nil {
		return "", err
	}
	public, err := readOrigins("public-url", f.public)
	if err != nil {
		return "", err
	}
	pagers, err := readPagerHosts(f.pagers)
	if err != nil {
		return "", err
	}

	cfg.Origins = append(cfg.Origins, origins...)
	cfg.PublicURLs = append(cfg.PublicURLs, public...)
	cfg.Pagers = append(cfg.Pagers, pagers...)
	cfg.Debug = cfg.Debug || f.debug
	cfg.Insecure = cfg.Insecure || f.insecure
	cfg.Certs = cmp.Or(f.certs, cfg.Certs)
	if f.tokens != "" {
		cfg.Tokens, token, err = readTokens(f.tokens)
	}
	return cmp.Or(token, f.sources.token()), err
}

// runStandalone runs a node that has no launcher: one with --peers or --join.
func (f *nodeFlags) runStandalone(ctx context.Context) (err error) {
	cfg := daemon.Config{
		Join:      seeds.Fields(f.join),
		Listen:    f.listen,
		Advertise: f.advertise,
		HTTP:      f.http,
		Host:      f.host,
		Drills:    f.drills,
		Node:      launcher.NodeConfig{Dir: f.data, Spill: f.spill, Zone: f.zone},
		Connect:   connectAny,
		Out:       os.Stdout, // gets a line when the node listens, is ready, and has left the cluster
	}

	switch {
	case f.peers != "" && f.join != "":
		return usage("--peers cannot be combined with --join; use --peers for every node of a cluster that has no launcher")
	case f.sources.launched:
		return usage("--join and --peers cannot be combined with a launcher's JSON configuration; give --config a file with lines such as DMALLOC_DATA=/var/lib/dmalloc")
	case f.peers != "" && f.data == "":
		return usage("--peers requires --data DIR, because a node stores its identity there")
	case f.peers != "":
		cfg.Peers, err = daemon.ParsePeers(f.peers)
		if err != nil {
			return usage("--peers: %v", err)
		}
		cfg.Out = io.Discard // the log has the same facts
	case len(cfg.Join) == 0:
		return usage("--join is empty; specify HOST:PORT addresses of the cluster's nodes (run `nodes` to list them)")
	}
	if err := launcher.CheckZone(f.zone); f.zone != "" && err != nil {
		return usage("--zone: %v", err)
	}

	if err := f.settingsFlags.apply(&cfg.Settings); err != nil {
		return err
	}
	givenTokens := f.tokens
	f.tokens, err = tokenFileFor(givenTokens, f.certs, f.insecure)
	if err != nil {
		return err
	}
	cfg.Token, err = f.apply(&cfg.Node)
	if err != nil {
		return err
	}
	if f.tokens != "" {
		cfg.ReadTokens = func() ([][]byte, error) { return web.ReadTokens(f.tokens) } // for a reload after SIGHUP
	}

	reload := make(chan os.Signal, 1)
	signal.Notify(reload, syscall.SIGHUP) // for the rest of the process's life, so that it cannot interrupt a shutdown either
	cfg.Reload = reload
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if f.logFormat.value == "json" {
		cfg.Out = io.Discard // a service manager merges standard output with the log, in which every line must be JSON
	}

	p := f.process(slog.LevelInfo)
	f.sources.warn(p.Log) // about environment variables that look like misspelled settings
	if f.tokens != givenTokens {
		p.Log.Info(generatedTokenNotice(f.tokens))
	}
	// Tell systemd about the node's state, if it runs the node. The shutdown is announced as soon as a signal arrives.
	manager := daemon.NewNotifier(os.Getenv("NOTIFY_SOCKET"), p.Log)
	cfg.Status = manager.Status
	defer manager.Stopping()
	cancelNotice := context.AfterFunc(ctx, manager.Stopping)
	defer cancelNotice()

	err = p.Standalone(ctx, cfg)
	if err == nil { // a node stops without an error only after a signal, or when it has been removed
		reason := "it was removed from the cluster"
		if ctx.Err() != nil {
			reason = context.Cause(ctx).Error()
		}
		p.Log.Info("node stopped", "reason", reason)
	}
	if needsToken(err) && !refusedUser(err) {
		err = fmt.Errorf("%w; to give a joining node a token, pass a copy of the cluster's token file with --token-file", err)
	}
	return nodeExit(err, f.certs)
}

// runLaunched runs a node that a launcher has started and configures.
func (f *nodeFlags) runLaunched(ctx context.Context) error {
	// Check the flags on a throwaway configuration, so that a mistake is reported before the wait for standard input.
	var cfg launcher.NodeConfig
	if _, err := f.apply(&cfg); err != nil {
		return err
	}

	// The configuration is the file of --config, or else the first line of standard input. Further lines have the peers' addresses.
	lines := bufio.NewReaderSize(os.Stdin, 1<<20)
	first := f.sources.json // the contents of the file, or nil
	from := f.config
	if first == nil {
		from = "standard input"
		if f.config != "" || !term.IsTerminal(int(os.Stdin.Fd())) { // a launcher uses a pipe
			first, _ = lines.ReadBytes('\n')
		}
		if len(first) == 0 {
			return usage("this node has no cluster: set --peers or --join (DMALLOC_PEERS or DMALLOC_JOIN), or start a whole cluster with a shell by running `dmalloc up -n 5` instead")
		}
	}

	cfg = launcher.NodeConfig{}
	if err := text.UnmarshalJSON(first, &cfg); err != nil {
		return usage("invalid node configuration in %s: %v", from, err)
	}
	if _, err := f.apply(&cfg); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	signal.Ignore(syscall.SIGINT) // Ctrl-C on the terminal is meant for the shell
	p := f.process(slog.LevelWarn)
	err := p.Launched(ctx, cfg, lines, os.Stdout)
	return nodeExit(err, f.certs)
}

// nodeExit maps a node's error to its exit status.
func nodeExit(err error, certs string) error {
	_, failed := errors.AsType[daemon.Failure](err)           // the configuration was valid, but the node could not run
	_, exposed := errors.AsType[*launcher.ExposureError](err) // the configuration would open the node to the network unprotected
	switch {
	case err == nil:
		return nil
	case failed || message.CodeOf(err) == message.Corrupt:
		return exit{exitFailed, err}
	case exposed:
		return exit{exitUsage, err}
	}
	return connectExit(err, certs)
}
