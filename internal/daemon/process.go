package daemon

import (
	"errors"
	"log/slog"
	"math"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"sync"

	"dmalloc/certs"
	"dmalloc/internal/cluster"
	"dmalloc/internal/preload/ctlsock"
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

// limitThreads sets GOMAXPROCS. It is higher with --spill, because a thread that is blocked in a page fault counts as
// running.
func limitThreads(spill string) {
	threads := max(2, min(4, runtime.NumCPU()))
	if spill != "" {
		threads = 8
	}
	runtime.GOMAXPROCS(threads)
}

// ballast keeps the garbage collector from running all the time while the heap is small. It is never touched, so it takes no
// physical memory.
var ballast = sync.OnceValue(func() []byte { return make([]byte, 64<<20) })

// collectWithin makes the garbage collector work harder when the process nears limit bytes, and run when the heap has
// grown by growth percent.
func collectWithin(limit uint64, growth int) {
	ballast()
	debug.SetMemoryLimit(int64(min(limit, math.MaxInt64)))
	debug.SetGCPercent(growth)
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
func (p Process) nodeConfig(c cluster.NodeConfig, at ports, own *certs.Config, guard *auth.Guard) node.Config {
	p.Log.Info("starting node", "version", p.Version, "node", c.ID, "cluster", c.Settings.Cluster, "address", at.messages.Addr().String(),
		"listen", at.messages.TCPListener.Addr().String(), "http", at.http.Addr().String(), "tls", own != nil, "data", c.Dir, "pid", os.Getpid())
	return node.Config{
		ID: c.ID, Incarnation: c.Incarnation, Join: c.Join, Settings: c.Settings, Hosts: c.Hosts, Host: c.Host, Dir: c.Dir, Spill: c.Spill, Memory: c.Memory,
		Listener: at.messages, HTTP: at.http, Control: c.Control,
		Certs: own, Tokens: c.Tokens, Guard: guard, Origins: c.Origins, PublicURLs: c.PublicURLs, Pagers: c.Pagers, Debug: c.Debug,
		Version: p.Version, Log: p.Log, Journal: p.Journal, SetGCLimits: collectWithin, AlignTimers: true,
	}
}

// openControlSocket lets `dmalloc run` reach a node that has no host agent. If that fails, it returns nil: the node serves
// everything else, and `dmalloc run` reports the problem.
func openControlSocket(c cluster.NodeConfig, at ports, guard *auth.Guard) *ctlsock.Activator {
	address := at.messages.Addr().String()
	b := ctlsock.Config{Cluster: c.Settings.Cluster, Node: c.ID, Listen: at.messages.TCPListener.Addr().String(), Certs: c.Certs, Tokens: guard.Tokens(),
		NodeState: string(message.JSON(cluster.Peers{Peers: []message.Node{{ID: c.ID, Address: address}}}))}
	if address != b.Listen {
		b.AdvertiseHost, _, _ = net.SplitHostPort(address)
	}
	p, _ := ctlsock.Listen(b)
	return p
}

// cause drops the operation and the address, which a network error repeats.
func cause(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}
