package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/launcher"
	"dmalloc/internal/launcher/ranks"
	"dmalloc/internal/preload"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/programs/mapd"
	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/uffd"
	"dmalloc/message"
)

// `dmalloc run` starts a program with dmalloc's C library preloaded (LD_PRELOAD). The library replaces malloc, and talks to the
// mapd of a node on this machine through that node's control socket, a Unix socket. Environment variables give the library the
// socket's path and its options.

// Exit statuses for a program that cannot be started, as in Unix shells.
const (
	exitCannotRun = 126
	exitNotFound  = 127
)

const (
	minKeep       = 1 << 20          // the smallest value of --keep
	attachTimeout = 10 * time.Second // to reach the node and start its mapd
)

// runFlags are the flags of `dmalloc run`.
type runFlags struct {
	connect, certs string
	nodes          nodeList // --node
	node           int      // the node that serves this program, or -1 for the default
	keep           flags.Size
	shm            bool
	cluster        string // the cluster's ID, if it is known without --connect

	ranks         int
	threads       bool
	agent, binary string
	supervise     bool // this process is the supervisor of one rank (see ranks.go)
}

// runCommand runs a program whose heap is in cluster memory.
func runCommand() *cobra.Command {
	var f runFlags
	cmd := &cobra.Command{
		Use:   "run [--keep SIZE] [--shm] [-n N [--threads]] [--node ID,...] -- PROGRAM [ARG...]",
		Short: "run an unmodified program on cluster memory",
		Long: `Run a program with its heap, and the heaps of its children, in cluster memory. dmalloc replaces itself with the
program, so the output and exit status are the program's own. A node must be running on this machine as the same user.

  dmalloc run -- redis-server                 move pages to other nodes when this machine runs low on memory
  dmalloc run --keep 512MiB -- redis-server   keep 512 MiB here, and move the coldest pages to other nodes
  dmalloc run --shm -- python3 worker.py      make shm_open, and so Python's SharedMemory, cluster-wide
  dmalloc run -n 8 -- ./solver                start 8 processes, spread over the cluster's nodes
  dmalloc run -n 4 --threads -- xz -T4 file   spread the threads of one unmodified program over 4 nodes

With -n, dmalloc starts N processes (ranks) on the live nodes in turn, and waits for them. Each has DMALLOC_RANK and
DMALLOC_RANKS in its environment. Output is forwarded line by line, input goes to rank 0, and signals go to all ranks.
The first rank that fails ends the others and gives the exit status. Ranks on other hosts are started through --agent,
in the same directory, with the environment of a login there.

With --threads, main runs once, on this machine, and new threads go to the ranks in turn. All of the program's memory is
shared, and its files are those of this machine. The program gives its usual result, or ends with status 126 and a
message that names what is unsupported, such as fork. Only an admin can access that memory through the cluster, or
your Unix user if the cluster has no tokens or certificates. The program does not get DMALLOC_TOKEN.

Without --threads, only memory from malloc is paged to other nodes: memory from mmap or from a program's own allocator
stays on this machine, and a library loaded with RTLD_DEEPBIND can crash the program.

The shell command maps lists the running programs. Semaphores and pthread mutexes in shared memory work between nodes.
See docs/programs.md and docs/parallel.md.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			changed := cmd.Flags().Changed
			switch {
			case f.supervise:
				return superviseRank(cmd.Context())
			case len(args) == 0:
				return usage("missing program to run; for example: dmalloc run -- redis-server")
			case changed("keep") && f.keep < minKeep:
				return usage("--keep %s is too small: the minimum is 1MiB", &f.keep)
			case f.threads && f.options() != "": // options is empty without --keep and --shm
				return usage("--keep and --shm cannot be combined with --threads, which keeps all of the program's memory in the cluster; omit them")
			case changed("ranks"):
				return f.runRanks(cmd.Context(), args)
			case f.threads:
				return usage("--threads needs the number of ranks; add -n N")
			case len(f.nodes) > 1:
				return usage("one program runs on one node; give a single --node, or add -n N")
			case changed("agent") || changed("remote-binary"):
				return usage("--agent and --remote-binary apply only to ranks on other hosts; add -n N, or omit them")
			}

			f.node = -1
			if len(f.nodes) > 0 {
				f.node = f.nodes[0]
			}
			return f.run(cmd.Context(), args)
		},
	}

	fl := cmd.Flags()
	fl.SetInterspersed(false) // flags after the program's name belong to the program
	fl.Var(&f.keep, "keep", "the most memory that each process's heap may use on this machine (at least 1MiB); the rest moves to other nodes")
	fl.BoolVar(&f.shm, "shm", false, "make shm_open names cluster-wide")
	fl.Var(&f.nodes, "node", "the local node that serves the program (default: the --connect node, or the lowest-numbered one); with -n, the nodes for the ranks, separated by commas (default: all)")
	fl.StringVar(&f.connect, "connect", "", "HOST:PORT of any node, or several separated by commas (default: $DMALLOC_CONNECT, or the only cluster on this machine)")
	flags.PathVar(fl, &f.certs, "certs", "", certsUsage)
	fl.IntVarP(&f.ranks, "ranks", "n", 0, fmt.Sprintf("start this many processes (1 to %d), spread over the live nodes", ranks.MaxRanks))
	fl.BoolVar(&f.threads, "threads", false, "with -n: run the program once, and spread its threads over the ranks")
	fl.StringVar(&f.agent, "agent", launcher.DefaultRemoteShell, "remote shell used to reach other hosts, run as AGENT HOST COMMAND…")
	fl.StringVar(&f.binary, "remote-binary", "", "path of the dmalloc binary on other hosts (default: the same as on this machine)")
	fl.BoolVar(&f.supervise, superviseFlag, false, "supervise one rank (started by -n)")
	fl.Lookup(superviseFlag).Hidden = true
	return cmd
}

// run replaces this process with the program. It returns only on failure.
func (f runFlags) run(ctx context.Context, args []string) error {
	p, err := f.resolve(ctx, args)
	if err != nil {
		return err
	}
	err = syscall.Exec(p.Path, args, p.Env)
	if err == syscall.ENOEXEC { // a script without #!
		err = syscall.Exec("/bin/sh", append([]string{"sh", p.Path}, args[1:]...), p.Env)
	}
	return exit{exitCannotRun, fmt.Errorf("cannot run %s: %w", message.Quote(args[0]), err)}
}

// resolve finds the program and its node, and builds its environment.
func (f runFlags) resolve(ctx context.Context, args []string) (p ranks.Program, err error) {
	if !platform.Native { // not Linux
		return p, exit{exitNoCluster, ctlsock.ErrPlatform}
	}
	program, err := exec.LookPath(args[0])
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
		return p, exit{exitNotFound, fmt.Errorf("program %s not found; give its path, or install it", message.Quote(args[0]))}
	}
	if err != nil {
		return p, exit{exitCannotRun, fmt.Errorf("cannot run %s: %w", message.Quote(args[0]), errors.Unwrap(err))}
	}

	options := f.options()
	whyIgnored := preload.Ignores(program) // why the program would ignore the library; nil if it would load it
	// Refuse such a program. The exception is a Go program, which can use package mem instead, if no option needs the library.
	needsLibrary := options != "" || f.threads
	if whyIgnored != nil && (whyIgnored != preload.ErrGo || needsLibrary) {
		return p, usage("cannot run %s on cluster memory: %v", message.Quote(args[0]), whyIgnored)
	}

	socket, err := f.socket(ctx)
	if err != nil {
		return p, err
	}
	if err := f.checkMapd(ctx, socket); err != nil {
		return p, exit{exitNoCluster, err}
	}

	// Collect the variables to set. A Go program gets only the socket, and no library.
	set := map[string]string{ctlsock.SocketEnv: socket, "DMALLOC": options}
	if f.threads {
		if err := addThreadsVariables(ctx, set); err != nil {
			return p, exit{exitNoCluster, err}
		}
	} else if whyIgnored == nil {
		library, err := preload.Library(ctx)
		if err != nil {
			return p, exit{exitNoCluster, err}
		}
		set["LD_PRELOAD"] = preloadList(library)
	}

	env := os.Environ()
	if f.threads { // the environment is part of the memory that moves into the cluster
		env = withoutCredentials(env)
	}
	for name, value := range set {
		if value != "" {
			env = setVariable(env, name, value)
		}
	}
	return ranks.Program{Path: program, Args: args, Env: env, Node: message.NodeID(f.node), Socket: socket}, nil
}

// setVariable replaces or adds a variable in an environment.
func setVariable(env []string, name, value string) []string {
	env = slices.DeleteFunc(env, func(entry string) bool { return strings.HasPrefix(entry, name+"=") })
	return append(env, name+"="+value)
}

// preloadList returns a value for LD_PRELOAD that has library before the user's own libraries.
func preloadList(library string) string {
	return strings.TrimSuffix(library+":"+os.Getenv("LD_PRELOAD"), ":")
}

// addThreadsVariables adds the environment variables that --threads needs to set.
func addThreadsVariables(ctx context.Context, set map[string]string) error {
	library, err := preload.ThreadsLibrary(ctx)
	set["LD_PRELOAD"] = preloadList(library)
	set["LD_USE_LOAD_BIAS"] = "1" // before glibc 2.36, the loader would ignore the library's fixed address

	// The first setting turns off restartable sequences (rseq), with which the kernel would write to shared pages at each context
	// switch. The second lets glibc cache 128 MiB of thread stacks, because a stack that is not cached must be cleared for reuse.
	const tunables = ":glibc.pthread.rseq=0:glibc.pthread.stack_cache_size=0x8000000"
	set["GLIBC_TUNABLES"] = strings.TrimPrefix(os.Getenv("GLIBC_TUNABLES")+tunables, ":")

	// Make OpenMP's idle threads sleep. A thread that spins on a variable keeps its page from the thread that wants to write it.
	set["OMP_WAIT_POLICY"] = cmp.Or(os.Getenv("OMP_WAIT_POLICY"), "passive")

	// Affinity is ignored. clang's OpenMP runtime would compare the ranks' processors with rank 0's /proc/cpuinfo, and abort.
	set["KMP_AFFINITY"] = "disabled"
	return err
}

// options returns the options for the preloaded library, which reads them from the environment variable DMALLOC.
func (f runFlags) options() string {
	var words []string
	if f.keep > 0 {
		words = append(words, fmt.Sprintf("keep=%d", uint64(f.keep)))
	}
	if f.shm {
		words = append(words, "shm")
	}
	return strings.Join(words, ",")
}

// socket returns the control socket of the node that will serve the program.
func (f runFlags) socket(ctx context.Context) (string, error) {
	if f.connect != "" {
		c, _, _, err := attach(ctx, f.connect, f.certs, attachTimeout)
		if err != nil {
			return "", err
		}
		defer c.Close()
		d, err := c.Directory(ctx)
		if err != nil {
			return "", exit{exitNoCluster, err}
		}
		f.cluster = d.Settings.Cluster
		// Without --node, prefer the node that --connect has reached, if it runs on this machine.
		if path, err := ctlsock.Find(f.cluster, c.Home()); err == nil && f.node < 0 {
			return path, nil
		}
	}

	node := message.NoNode
	if f.node >= 0 {
		node = message.NodeID(f.node)
	}
	path, err := ctlsock.Find(f.cluster, node)
	if err != nil {
		return "", exit{exitNoCluster, err}
	}
	return path, nil
}

// checkMapd starts the node's mapd. If --keep, --shm or --threads is set, it also checks that this machine allows userfaultfd, which
// they need. Without it the program must not start: if it fell back to local memory, one name could refer to two different shared
// memory regions.
func (f runFlags) checkMapd(ctx context.Context, socket string) error {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	const startMapd, noPage = true, 0 // start mapd if it is not running, and ask about no particular page
	if _, err := ctlsock.Report(ctx, socket, startMapd, noPage); err != nil {
		return fmt.Errorf("start the node's mapd: %w", err)
	}

	if f.options() == "" && !f.threads {
		return nil
	}
	// Open a userfaultfd only to see whether that works. mapd can supply the device if this user may not open it.
	u, err := uffd.New(ctlsock.DeviceOf(ctx, socket))
	if err != nil && f.threads {
		return fmt.Errorf("--threads requires userfaultfd: %w", err)
	}
	if err != nil {
		return fmt.Errorf("--shm and --keep require userfaultfd: %w; without it you can still use `dmalloc run` with neither flag, mem.Acquire and Release, dm_get and dm_put, and `r` and `w`", err)
	}
	u.Close()
	return nil
}

// preloadCommand prints the path of the C library, or its header.
func preloadCommand() *cobra.Command {
	var header bool
	cmd := &cobra.Command{
		Use:   "preload [--header]",
		Short: "print the path of the C library, or its header",
		Long: `Print the path of the C library that dmalloc run preloads into programs.

  LD_PRELOAD=$(dmalloc preload) redis-server   like dmalloc run; pass options as DMALLOC=keep=512MiB,shm
  dmalloc preload --header > dmalloc.h         write the header of the shared memory API
  cc -I. prog.c $(dmalloc preload)             build a program that uses the API`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if header {
				fmt.Print(preload.Header)
				return nil
			}
			if !platform.Native { // not Linux
				return exit{exitFailed, ctlsock.ErrPlatform}
			}
			path, err := preload.Library(cmd.Context())
			if err != nil {
				return exit{exitFailed, err}
			}
			fmt.Println(path)
			return nil
		},
	}
	cmd.Flags().BoolVar(&header, "header", false, "print dmalloc.h")
	return cmd
}

// mapdCommand runs mapd, the daemon that serves the page faults of a node's programs. mapd is two processes: a supervisor
// (mapd.Keep), and a worker (mapd.Work), which the supervisor starts and replaces after a crash.
func mapdCommand() *cobra.Command {
	var worker bool
	cmd := &cobra.Command{
		Use:    "mapd",
		Short:  "serve the programs of one node (started on demand)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			run := mapd.Keep
			if worker {
				run = mapd.Work
			}
			if err := run(); err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&worker, "worker", false, "run as the worker process of a mapd supervisor")
	return cmd
}
