package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/spf13/cobra"

	"dmalloc/certs"
	"dmalloc/internal/cluster"
	"dmalloc/internal/core/fault"
	"dmalloc/internal/core/text"
	"dmalloc/internal/server/web"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
	"dmalloc/node"
)

// nodeCommand runs one node. The launcher hands it its configuration as a line on standard input and
// then, whenever they change, the addresses of its peers; the node answers with events on standard output.
func nodeCommand() *cobra.Command {
	var file, dir, tokens string
	var sites, publicURLs, hosts []string
	var join joinFlags
	var debug, insecure bool
	cmd := &cobra.Command{
		Use:   "node [--config FILE] | node --join HOST:PORT",
		Short: "run a single node, or join one to a running cluster",
		Long: `Run a single node.

With --join, the node needs no launcher, so systemd can run it. It joins the cluster through the node at HOST:PORT,
prints its id and addresses, and serves until it receives SIGTERM. When restarted with the same --data, it keeps
its id. If it is down for longer than the cluster's --replace-after, its replicas move to other nodes, but it
remains a member and can return. To remove it permanently, run ` + "`node remove ID`" + ` in a shell.

Without --join, the node runs as the launcher (` + "`dmalloc up`" + `) starts it. It reads its configuration as one line of
JSON from --config or standard input, followed by a {"peers":[…]} line on standard input whenever peer addresses
change. It prints {"event":"listening",…}, {"event":"ready"} and {"event":"failed",…} on standard output.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			syscall.Umask(0o077) // Dragonboat would create files that others can read, and --data may be open to them
			origins, err := readOrigins("allow-origin", sites)
			if err != nil {
				return err
			}
			public, err := readOrigins("public-url", publicURLs)
			if err != nil {
				return err
			}
			pagers, err := readPagerHosts(hosts)
			if err != nil {
				return err
			}
			if join.address != "" {
				if file != "" {
					return usage("--join cannot be combined with --config: a joining node gets its configuration from the cluster")
				}
				join.certs, join.insecure, join.debug, join.origins, join.pagers = dir, insecure, debug, origins, pagers
				join.public = public
				if tokens != "" {
					if join.tokens, join.token, err = readTokens(tokens); err != nil {
						return err
					}
				}
				return runJoin(cmd.Context(), join, os.Stdout)
			}
			if cmd.Flags().Changed("join") {
				return usage("--join is empty; specify the HOST:PORT of any node in the cluster (run `nodes` to list the addresses)")
			}
			for _, name := range []string{"data", "listen", "http", "host", "memory", "spill"} {
				if cmd.Flags().Changed(name) {
					return usage("--%s requires --join", name)
				}
			}
			lines := bufio.NewReaderSize(os.Stdin, 1<<20)
			var first []byte
			if file != "" {
				first, err = os.ReadFile(file)
			} else {
				first, err = lines.ReadBytes('\n')
			}
			if err != nil && len(first) == 0 {
				return usage("read node configuration: %v", err)
			}
			var cfg cluster.NodeConfig
			if err := text.UnmarshalJSON(first, &cfg); err != nil {
				return usage("invalid node configuration in %s: %v", cmp.Or(file, "standard input"), err)
			}
			cfg.Debug, cfg.Insecure = cfg.Debug || debug, cfg.Insecure || insecure
			if dir != "" {
				cfg.Certs = dir
			}
			if tokens != "" {
				if cfg.Tokens, err = web.ReadTokens(tokens); err != nil {
					return exit{exitUsage, err}
				}
			}
			cfg.Origins = append(cfg.Origins, origins...)
			cfg.PublicURLs = append(cfg.PublicURLs, public...)
			cfg.Pagers = append(cfg.Pagers, pagers...)
			return runNode(cmd.Context(), cfg, lines, os.Stdout)
		},
	}
	pathVar(cmd.Flags(), &file, "config", "", "read the configuration from this file instead of standard input")
	fl := cmd.Flags()
	fl.StringVar(&join.address, "join", "", "join the cluster through the node at this HOST:PORT")
	pathVar(fl, &join.data, "data", "", "with --join: data directory (default: a temporary directory, so that every start joins as a new node)")
	fl.StringVar(&join.listen, "listen", "", "with --join: HOST:PORT at which other nodes reach this node (default: a free port)")
	fl.StringVar(&join.http, "http", "", "with --join: HTTP address, as HOST:PORT (default: a free port on loopback)")
	fl.StringVar(&join.host, "host", "", "with --join: name of this host; a company's replicas are placed on different hosts where possible")
	fl.Var(&join.memory, "memory", "with --join: heap memory that this node contributes (default: the cluster's --memory)")
	pathVar(fl, &join.spill, "spill", "", "with --join: "+spillUsage)
	pathVar(cmd.Flags(), &dir, "certs", "", certsUsage)
	pathVar(cmd.Flags(), &tokens, "token-file", "", tokensUsage)
	cmd.Flags().StringArrayVar(&sites, "allow-origin", nil, originsUsage)
	cmd.Flags().StringArrayVar(&publicURLs, "public-url", nil, publicUsage)
	cmd.Flags().StringSliceVar(&hosts, "pager-hosts", nil, pagersUsage)
	cmd.Flags().BoolVar(&insecure, "insecure", false, insecureUsage)
	cmd.Flags().BoolVar(&debug, "debug", false, "serve Go profiles over HTTP at /debug/pprof/")
	return cmd
}

// threads is how many threads of a node run Go code at once. One that waits for a page from the disk of --spill counts, too.
func threads(spill string) int {
	if spill != "" {
		return 8
	}
	return max(2, min(4, runtime.NumCPU()))
}

func runNode(ctx context.Context, cfg cluster.NodeConfig, in *bufio.Reader, out io.Writer) error {
	runtime.GOMAXPROCS(threads(cfg.Spill))
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	signal.Ignore(syscall.SIGINT) // the terminal's Ctrl-C is the shell's
	tell := func(e cluster.Event) { _ = json.NewEncoder(out).Encode(e) }
	fail := func(err error) error {
		tell(cluster.Event{Event: "failed", Code: message.CodeOf(err).String(), Message: err.Error()})
		return exit{exitFailed, err}
	}
	if err := cfg.Guarded(); err != nil {
		_ = fail(err)
		return exit{exitUsage, err}
	}
	own, err := as(cfg.Certs, certs.Node(cfg.ID))
	if err != nil {
		return fail(err)
	}
	listen := func(what, address string) (net.Listener, error) {
		l, err := net.Listen("tcp", address)
		if err != nil {
			return nil, message.Errorf(message.InvalidArgument, "node %s cannot listen on %s for %s: %v", cfg.ID, address, what, unwrapped(err))
		}
		return reachedAs(l, cfg.Called), nil
	}
	messages, err := listen("messages", cfg.Listen)
	if err != nil {
		return fail(err)
	}
	pages, err := listen("HTTP", cfg.HTTPListen)
	if err != nil {
		return fail(err)
	}
	tell(cluster.Event{Event: "listening", Address: messages.Addr().String(), HTTP: pages.Addr().String()})
	failPower := node.WatchPower(cfg.Dir)
	// next reads the next line that is not a power failure.
	next := func() (cluster.Told, error) {
		line, err := readTold(in)
		if err == nil && line.PowerFails {
			if err := failPower(); err != nil {
				_ = fail(err)
			}
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
			select {}
		}
		return line, err
	}
	first, err := next()
	if err != nil {
		return fail(fmt.Errorf("wait for peer addresses: %w", err))
	}
	kept, guard := &journal{}, auth.NewGuard(cfg.Tokens)
	n, err := node.Start(node.Config{
		ID: cfg.ID, Settings: cfg.Settings, Hosts: cfg.Hosts, Dir: cfg.Dir, Listener: messages, HTTP: pages, Incarnation: cfg.Incarnation,
		Join: cfg.Join, Control: cfg.Control, Peers: first.Peers.Peers, Faults: wrong(first.Peers), Version: version(), Debug: cfg.Debug, Certs: own.Certs, Tokens: cfg.Tokens, Guard: guard, Origins: cfg.Origins, Pagers: cfg.Pagers,
		PublicURLs: cfg.PublicURLs, Collect: collectWithin, OnGrid: true, Spill: cfg.Spill,
		Journal: kept.Last, Log: slog.New(slog.NewTextHandler(io.MultiWriter(os.Stderr, kept), &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return fail(err)
	}
	defer n.Close()
	var pipe *cluster.Pipe
	if cfg.Orders {
		pipe = cluster.NewPipe()
		n.SetLauncher(pipe.Call)
		go func() { // ends with the process: nothing else can end a write that the launcher does not read
			for e := range pipe.Events() {
				tell(e)
			}
		}()
	} else {
		n.SetLauncher(nil)
	}
	if cfg.Control == "" && !cfg.Orders {
		defer openDoor(cfg.Settings.Cluster, cfg.ID, messages, cfg.Certs, guard).Close()
	}
	took := func(p cluster.Peers) { tell(cluster.Event{Event: cluster.Faulted, Turn: p.Turn}) }
	took(first.Peers)
	ended := make(chan error, 1)
	go func() { // ends with standard input, which ends with the process or its launcher
		for {
			line, err := next()
			if err != nil {
				ended <- err
				return
			}
			if line.Answer != nil && pipe != nil {
				pipe.Answered(*line.Answer)
				continue
			}
			n.SetPeers(line.Peers.Peers, line.Down)
			n.SetFaults(wrong(line.Peers))
			took(line.Peers)
		}
	}()
	ready := make(chan error, 1)
	go func() { ready <- n.Ready(ctx) }()
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-n.Failed():
			return fail(err)
		case err := <-ready:
			if err == nil {
				tell(cluster.Event{Event: "ready"})
			}
		case err := <-ended:
			if errors.Is(err, io.EOF) && cfg.Control == "" && !cfg.Orders {
				ended = nil // started by hand or by systemd: nobody talks to it
				continue
			}
			return nil // the launcher is gone
		}
	}
}

// wrong is what a line of peers says to be wrong with this node on purpose.
func wrong(p cluster.Peers) fault.View {
	if p.Faults == nil {
		return fault.View{}
	}
	return *p.Faults
}

// readTold takes the next line of what this node is told.
func readTold(in *bufio.Reader) (p cluster.Told, err error) {
	line, err := in.ReadBytes('\n')
	if err != nil && len(line) == 0 {
		return p, err
	}
	if err := json.Unmarshal(line, &p); err != nil {
		return p, fmt.Errorf("read message from launcher: %w", err)
	}
	return p, nil
}

// unwrapped drops what a network error repeats: operation and address.
func unwrapped(err error) error {
	var op *net.OpError
	if errors.As(err, &op) {
		return op.Err
	}
	return err
}

// collectWithin has the collector work harder when the process nears so many bytes, and when the heap has grown by so
// many percent.
func collectWithin(limit uint64, growth int) {
	debug.SetMemoryLimit(int64(min(limit, math.MaxInt64)))
	debug.SetGCPercent(growth)
}
