package daemon

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"syscall"

	"dmalloc/certs"
	"dmalloc/internal/launcher"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/cluster/resources"
	"dmalloc/internal/sys/cgroup"
	"dmalloc/internal/sys/platform"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
	"dmalloc/node"
)

// Process holds the state that is common to launched and standalone nodes.
type Process struct {
	Version string
	Log     *slog.Logger
	Journal func() []byte // the last lines of Log
}

// Failure is the error of a node that had a valid configuration, and could not start or had to stop.
type Failure struct{ error }

// Unwrap returns the cause.
func (f Failure) Unwrap() error { return f.error }

// failureIfDisk makes err a Failure if its cause is a disk that is full, read-only or failing, which may recover. A wrong path or
// owner remains a mistake in the configuration (DAEMON6).
func failureIfDisk(cause, err error) error {
	for _, transient := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EIO} {
		if errors.Is(cause, transient) {
			return Failure{err}
		}
	}
	return err
}

// abortOnCrash makes a panic or a fatal error of the runtime, such as running out of memory, end the process with SIGABRT. Go would
// exit with status 2, after which a supervisor does not restart a node (DAEMON6). Unless GOTRACEBACK asks for one, there is no core
// file: it would hold the heap and the keys, and writing it would delay the restart.
func abortOnCrash() {
	debug.SetTraceback("crash")
	if os.Getenv("GOTRACEBACK") != "crash" {
		platform.DisableCoreDumps()
	}
}

// limitThreads sets GOMAXPROCS, unless the environment does.
func limitThreads(spill string) {
	if n, _ := strconv.Atoi(os.Getenv("GOMAXPROCS")); n > 0 {
		return
	}
	allowed := runtime.GOMAXPROCS(0) // Go's default follows the cgroup's CPU limit
	threads := threadsFor(allowed, runtime.NumCPU(), spill != "")
	runtime.GOMAXPROCS(threads)
}

// threadsFor returns the GOMAXPROCS of a node: two to four, or up to eight with --spill, because a thread that is blocked in a page
// fault counts as running. processors is the machine's number of processors, and allowed is how many of them the CPU quota permits.
func threadsFor(allowed, processors int, spill bool) int {
	switch {
	case !spill:
		return max(2, min(4, allowed))
	case allowed < processors: // more threads would use up the quota early in each period, and then all of them would stall
		return min(8, 2*allowed)
	}
	return 8
}

// machineOf returns the function with which a node measures its real memory.
func machineOf(c launcher.NodeConfig) func() *message.Machine {
	return func() *message.Machine {
		limits := resources.MemoryLimits()
		if launched := c.Control != ""; launched {
			limits = resources.WithHostLimit(limits, c.Host)
		}
		return &message.Machine{Limits: limits, Spills: c.Spill != ""}
	}
}

// loadCertificate returns a node's certificate, or nil if dir is empty.
func loadCertificate(dir string, id message.NodeID) (*certs.Config, error) {
	if dir == "" {
		return nil, nil
	}
	return certs.Load(dir, certs.Node(id))
}

// nodeConfig logs the start of a node, and returns the part of its configuration that does not depend on how it learns about
// its peers.
func (p Process) nodeConfig(c launcher.NodeConfig, at ports, own *certs.Config, guard *auth.Guard) node.Config {
	p.Log.Info("starting node",
		"version", p.Version,
		"node", c.ID,
		"cluster", c.Settings.Cluster,
		"address", at.messages.Addr().String(),
		"listen", at.messages.TCPListener.Addr().String(),
		"http", at.http.Addr().String(),
		"tls", own != nil,
		"data", c.Dir,
		"pid", os.Getpid(),
	)

	return node.Config{
		ID:          c.ID,
		Incarnation: c.Incarnation,
		Join:        c.Join,
		Settings:    c.Settings,
		Hosts:       c.Hosts,
		Host:        c.Host,
		Zone:        c.Zone,
		Dir:         c.Dir,
		Spill:       c.Spill,
		Memory:      c.Memory,
		Machine:     machineOf(c),

		Listener: at.messages,
		HTTP:     at.http,
		Control:  c.Control,

		Certs:      own,
		Tokens:     c.Tokens,
		Guard:      guard,
		Insecure:   c.Insecure,
		Origins:    c.Origins,
		PublicURLs: c.PublicURLs,
		Pagers:     c.Pagers,
		Debug:      c.Debug,

		Version:     p.Version,
		Log:         p.Log,
		Journal:     p.Journal,
		SetGCLimits: collectWithin,
		AlignTimers: true,
		ReadCPU:     func() cgroup.CPU { return cgroup.ReadCPU(os.DirFS("/"), uint64(os.Getpid())) },
	}
}

// openControlSocket lets `dmalloc run` reach a node that has no host agent. If that fails, it returns nil: the node serves
// everything else, and `dmalloc run` reports the problem. The node's mapd (its shared memory daemon) survives a
// crash of this process.
func openControlSocket(c launcher.NodeConfig, at ports, guard *auth.Guard) *ctlsock.Activator {
	// The socket starts mapd on demand, and tells it how to reach the node. Give it a peer list with only this node.
	address := at.messages.Addr().String()
	peers := launcher.Peers{Peers: []message.Node{{ID: c.ID, Address: address}}}
	config := ctlsock.Config{
		Cluster:   c.Settings.Cluster,
		Node:      c.ID,
		Listen:    at.messages.TCPListener.Addr().String(),
		Certs:     c.Certs,
		Tokens:    guard.Tokens(),
		Insecure:  c.Insecure,
		Outlive:   true, // mapd keeps running if this process dies
		NodeState: string(message.JSON(peers)),
	}
	if address != config.Listen { // the node listens on all interfaces or is forwarded to, so mapd needs its advertised host too
		config.AdvertiseHost, _, _ = net.SplitHostPort(address)
	}

	socket, _ := ctlsock.Listen(config)
	socket.SetAddress(address) // does nothing if socket is nil
	return socket
}

// cause returns the cause of a network error, without the operation and the address, which the caller's message already has.
func cause(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}
