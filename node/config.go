package node

import (
	"context"
	"log/slog"
	"net"
	"time"

	"dmalloc/certs"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/server/cluster/discovery"
	"dmalloc/internal/sys/cgroup"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// Config configures a node.
type Config struct {
	ID          message.NodeID
	Settings    message.Settings
	Hosts       []string // the hosts of the cluster's initial nodes, by ID
	Host        string   // this node's host, if it was added later or may have moved
	Zone        string   // this node's zone; "" keeps the recorded one
	Dir         string   // the data directory, which persists across restarts
	Listener    net.Listener
	HTTP        net.Listener
	Incarnation uint64
	Join        bool // the node was added later or lost its disk: start the replicas that the directory assigns to this incarnation
	// JoinDirectory is the directory of the cluster that a node joins by itself. It is then the node's only source of addresses. If it is
	// nil, the launcher supplies them.
	JoinDirectory *message.Directory
	// Discovery makes the node find the others itself. If it is nil, addresses come from the launcher or the directory.
	Discovery *discovery.Peers
	Founders  []founding.Founder // of a cluster that was created without a launcher
	Drills    bool               // a node without a launcher accepts injected faults
	// CheckLastStart is called with the directory's entry for this node, before the node records its start there. An error stops
	// the node. It may be nil.
	CheckLastStart func(recorded message.Node) error

	Control     string // where the launcher listens; empty if there is none
	Peers       []message.Node
	Faults      faults.View // the faults to inject from the start
	Log         *slog.Logger
	Journal     func() []byte // returns the last lines of Log, for JOURNAL; may be nil
	AlignTimers bool          // align timers, so that an idle node wakes less often; may delay the start by 100 ms
	Debug       bool          // serve profiles over HTTP
	// Progress receives descriptions of long work of the replicas, such as loading their data. It becomes owner.Config.Progress.
	Progress func(text string)
	// SetGCLimits sets the garbage collector's memory limit in bytes, and the percentage by which the Go heap may grow. It may be nil.
	SetGCLimits func(limit uint64, growth int)
	Memory      uint64 // the --memory of this start; 0 keeps the node's last one
	// Spill is a directory for the heap's pages, so that they need not fit into memory. If it is empty, they stay in memory.
	Spill   string
	Certs   *certs.Config       // for all listeners and connections; nil disables TLS
	Tokens  [][]byte            // from web.ReadTokens; if there are any, an HTTP request must present one
	Guard   *auth.Guard         // authenticates connections to Listener if there are no certificates; nil if there are no tokens
	Origins []string            // sites whose pages may use documents
	Pagers  []message.PagerHost // the hosts that namespaces with a remote pager may call
	Version string

	// Insecure opens the ports that have neither tokens nor certificates to everybody. Otherwise they admit only this process's
	// Unix user and root, which needs TCP connections and a kernel that identifies their users.
	Insecure bool

	PublicURLs []string // addresses at which a reverse proxy serves the cluster

	// Dial connects to other nodes, and Uptime is the clock of leases. nil means TCP and the machine's uptime. Tests replace both
	// to run a cluster in virtual time.
	Dial   func(ctx context.Context, address string) (net.Conn, error)
	Uptime func() time.Duration
	// Supports is the newest data format that the node claims to support, or 0 for the latest. Tests lower it to imitate the
	// previous release.
	Supports int
	// MaxSpill is spill.Config.MaxSize. A test that runs many nodes in one process would run out of address space.
	MaxSpill int
	// DiskSpace returns the free and the total bytes of the disk that holds Dir. nil means those of the file system.
	DiskSpace func() (free, total uint64)
	// Machine measures the real memory that the node shares with others, which limits how much of Memory it uses. With nil, it uses all.
	Machine func() *message.Machine
	// AwaitDisk, if not nil, is called before new Raft entries are synced, a Raft snapshot is written or the disk is probed.
	// Tests sleep in it. An injected slow disk sleeps under locks, which would stop virtual time.
	AwaitDisk func()
	// ReadCPU reads the times of the processors. With nil, load never puts more companies to use.
	ReadCPU func() cgroup.CPU
}
