package peer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/delay"
	"dmalloc/internal/server/company/owner/raw"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	startLimit = time.Minute // for a peer to be ready
	startTries = 3
	readyEvery = 20 * time.Millisecond
)

// Config is what a peer needs to start.
type Config struct {
	Dir      string   // the peer gets a subdirectory of it
	Replicas int      // at least 1
	Dmalloc  string   // path of that program
	RawNode  []string // the command that runs a raw Dragonboat replica; a raw.ServerConfig in JSON follows
	Raft     Raft     // timing of raw Dragonboat
	Before   []string // prefix for each of the peer's command lines, such as dmalloc run

	Conditions delay.Conditions // if set, Etcd and HeapNodes run with these delays, and with mutual TLS
}

// kind describes how to start one type of peer.
type kind struct {
	name       string
	program    string                               // the program that must be installed; "" if the peer runs in dmalloc's own executable
	versionArg string                               // the argument that prints its version
	install    string                               // the Debian package that has it
	version    func(output string) string           // extracts the version from what versionArg prints
	launch     func(*Server, Config) error          // starts the processes
	ready      func(context.Context, *Server) error // returns nil once the peer can be used
}

// kinds lists the peers that Start can start.
func kinds() []kind {
	rawVersion := func(string) string { return raw.Version() }
	return []kind{
		{
			name:       Etcd,
			program:    "etcd",
			versionArg: "--version",
			install:    "etcd-server",
			version:    versionIn,
			launch:     launchEtcd,
			ready:      readyEtcd,
		},
		{
			name:    HeapNodes,
			version: versionIn,
			launch:  launchNodes,
			ready:   readyNodes,
		},
		{
			name:       Redis,
			program:    "redis-server",
			versionArg: "--version",
			install:    "redis-server",
			version:    versionIn,
			launch:     launchRedis,
			ready:      readyRedis,
		},
		{
			name:       RedisVolatile,
			program:    "redis-server",
			versionArg: "--version",
			install:    "redis-server",
			version:    versionIn,
			launch:     launchVolatile,
			ready:      readyRedis,
		},
		{
			name:       Memcached,
			program:    "memcached",
			versionArg: "--version",
			install:    "memcached",
			version:    versionIn,
			launch:     launchMemcached,
			ready:      readyToWrite,
		},
		{
			name:    Raw,
			version: rawVersion,
			launch:  launchRaw,
			ready:   readyToWrite,
		},
		{
			name:    RawGroups,
			version: rawVersion,
			launch:  launchRaw,
			ready:   readyToWrite,
		},
		{
			name:       Restic,
			program:    "restic",
			versionArg: "version",
			install:    "restic",
			version:    versionIn,
			launch:     launchRepositories,
			ready:      readyRepositories,
		},
		{
			name:       Borg,
			program:    "borg",
			versionArg: "--version",
			install:    "borgbackup",
			version:    versionIn,
			launch:     launchRepositories,
			ready:      readyRepositories,
		},
		{
			name:       PouchDB,
			program:    "npm",
			versionArg: "--version",
			install:    "npm",
			version:    pouchVersionOf,
			launch:     launchPouch,
			ready:      readyPouch,
		},
	}
}

// Missing is the error for a peer that is not installed.
type Missing struct {
	Peer    string
	Program string
	Package string // of Debian
	Why     string // if set, replaces the message: some other prerequisite is missing
}

func (m *Missing) Error() string {
	if m.Why != "" {
		return m.Why
	}
	return fmt.Sprintf("%s is not installed: %s not found in PATH; on Debian, run apt-get install %s", m.Peer, m.Program, m.Package)
}

// Server is a running peer.
type Server struct {
	Version   string
	Addresses []string         // where clients connect
	Started   time.Duration    // from its first process until it could be used
	Delays    *delay.Injector  // nil without conditions
	Measured  delay.Conditions // the delays that Delays really produced, measured before the first process started

	kind      kind
	cfg       Config
	dir       string
	processes []*process
	certs     string   // directory; "" without TLS
	listeners []string // for HeapNodes: the nodes' own addresses, because Addresses has those of the proxies that add the delays

	oldest, newest int // numbers of the backups of restic or borg; newest is 0 if there are none
}

// Start starts a peer by its name and waits until it can be used.
func Start(ctx context.Context, name string, cfg Config) (*Server, error) {
	for _, k := range kinds() {
		if k.name == name {
			return k.start(ctx, cfg)
		}
	}
	return nil, message.Errorf(message.InvalidArgument, "cannot start unknown peer %s", message.Quote(name))
}

// Processes returns the ids of the peer's processes.
func (s *Server) Processes() (pids []int) {
	for _, p := range s.processes {
		pids = append(pids, p.cmd.Process.Pid)
	}
	return pids
}

// start starts the peer. It retries if a process exits during startup, because another program may have taken a port
// that was free.
func (k kind) start(ctx context.Context, cfg Config) (*Server, error) {
	version, err := k.installed(ctx)
	if err != nil {
		return nil, err
	}

	for try := 1; ; try++ {
		begin := time.Now()
		s, err := k.startOnce(ctx, cfg)
		if err == nil {
			s.Version = version
			s.Started = time.Since(begin)
			return s, nil
		}
		if try == startTries || ctx.Err() != nil || !errors.Is(err, errExited) {
			return nil, fmt.Errorf("start %s: %w", k.name, err)
		}
	}
}

// installed returns the installed version of the peer.
func (k kind) installed(ctx context.Context) (string, error) {
	if k.program == "" {
		return k.version(""), nil
	}
	path, err := exec.LookPath(k.program)
	if err != nil {
		return "", &Missing{Peer: k.name, Program: k.program, Package: k.install}
	}
	out, err := exec.CommandContext(ctx, path, k.versionArg).Output()
	if err != nil {
		return "", fmt.Errorf("get the version of %s: %w", path, err)
	}
	return k.version(string(out)), nil
}

func (k kind) startOnce(ctx context.Context, cfg Config) (_ *Server, err error) {
	s := &Server{kind: k, cfg: cfg}
	s.dir, err = os.MkdirTemp(cfg.Dir, k.name+"-")
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.Close()
		}
	}()

	if err := s.applyConditions(); err != nil {
		return nil, err
	}
	if err := k.launch(s, cfg); err != nil {
		return nil, err
	}
	return s, s.await(ctx, func(ctx context.Context) error { return k.ready(ctx, s) })
}

// await polls ready until it succeeds, one of the peer's processes exits, or startLimit has passed.
func (s *Server) await(ctx context.Context, ready func(context.Context) error) error {
	// The time limits grow with the added delays, in multiples of the least time that a durable write takes.
	commit := s.cfg.Conditions.RoundTrip + s.cfg.Conditions.Sync
	ctx, cancel := context.WithTimeout(ctx, startLimit+300*commit)
	defer cancel()

	for {
		try, stop := context.WithTimeout(ctx, 2*time.Second+10*commit)
		err := ready(try)
		stop()
		if err == nil {
			return nil
		}

		for _, p := range s.processes {
			if exitErr := p.ended(); exitErr != nil {
				return exitErr
			}
		}
		if !wait.Sleep(ctx, readyEvery) {
			return fmt.Errorf("%w before the peer was ready: %w", context.Cause(ctx), err)
		}
	}
}

// run starts one process of the peer.
func (s *Server) run(name, program string, args ...string) error {
	words := slices.Concat(s.cfg.Before, []string{program}, args)
	log := s.dir + "/" + strings.ReplaceAll(name, " ", "-") + ".log"
	p := &process{name: name, words: words, log: log}

	start := p.start
	if s.Delays != nil { // a process inherits the delay of its syncs from the thread that starts it
		start = func() error { return s.Delays.Do(p.start) }
	}
	if err := start(); err != nil {
		return err
	}
	s.processes = append(s.processes, p)
	return nil
}

// Close stops the peer and deletes its files.
func (s *Server) Close() {
	for _, p := range s.processes {
		p.kill()
	}
	if s.Delays != nil {
		s.Delays.Close()
	}
	_ = os.RemoveAll(s.dir)
}

// versionIn takes the first dotted number from what a program prints, such as 7.0.15 from "Redis server v=7.0.15 sha=…".
func versionIn(out string) string { return regexp.MustCompile(`\d+\.\d\S*`).FindString(out) }

// readyToWrite succeeds once the peer accepts a write.
func readyToWrite(ctx context.Context, s *Server) error {
	dial := dialers[s.kind.name]
	c, err := dial(ctx, &Order{Peer: s.kind.name, Addresses: s.Addresses}, 0)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Malloc(ctx, 1)
	return err
}
