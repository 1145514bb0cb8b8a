package repl

import (
	"context"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/health"
	"dmalloc/message"
)

// Heap is what the shell needs of a cluster's heap. client.Heap has it. Every method returns when its
// context ends; errors are *message.Error where a class is known.
type Heap interface {
	Memory
	Mapper
	Malloc(ctx context.Context, size uint64) (message.Allocation, error)
	Free(ctx context.Context, a message.Addr) error
	Lookup(ctx context.Context, a message.Addr) (message.Allocation, error) // the allocation that holds a
	// MallocWith allocates with a name or acks. Nothing stays allocated where the name cannot be given.
	MallocWith(ctx context.Context, size uint64, o client.MallocOptions) (message.Allocation, error)
	// The names of allocations.
	Name(ctx context.Context, name string, a message.Addr) error
	Unname(ctx context.Context, name string) error
	Named(ctx context.Context, name string) (message.Addr, error) // NotAllocated if nothing has it
	NamesFrom(ctx context.Context, from string, limit int) (names []message.Name, next string, err error)
	NamesOf(ctx context.Context, addresses []message.Addr) (map[message.Addr]string, error)
	// Raise has a cluster without a launcher keep the newest format; it returns that.
	Raise(ctx context.Context) (format int, err error)
	Table(ctx context.Context, from message.Addr, limit int) ([]message.Allocation, error) // by address; fewer than limit means the end
	// Lease has the node that the shell is on lease the pages of the block that holds a; a length of 0 is the usual one.
	Lease(ctx context.Context, a message.Addr, mode string, length time.Duration) (message.Lease, error)
	Release(ctx context.Context, a message.Addr) (message.Lease, error) // Fenced if that node has no lease there
	Sync(ctx context.Context, a message.Addr) (bytes uint64, err error) // of the block that holds a; 0: everything
	Leases(ctx context.Context) ([]message.Lease, error)                // of all nodes; beside an error, those that could be had
	Directory(ctx context.Context) (*message.Directory, error)
	Nodes(ctx context.Context) ([]client.Node, error)
	Companies(ctx context.Context) ([]client.Company, error)
	Elections(ctx context.Context) ([]message.Tenure, error)
	SQL(ctx context.Context, query string) (message.Rows, error)
	Log(ctx context.Context, company message.CompanyID, all bool, count int) ([]message.LogLine, error)
	Stats(ctx context.Context) ([]message.NodeStats, error)
	// Status asks every node directly and needs no quorum; an error only means that ctx ended.
	Status(ctx context.Context) (health.Report, error)
	// Picture is what is drawn of the cluster; WatchPicture calls show at once and whenever it changes, from one goroutine,
	// until ctx ends.
	Picture(ctx context.Context) (client.Picture, error)
	WatchPicture(ctx context.Context, show func(client.Picture)) error
	// Ask sends a node a message about what it knows of itself.
	Ask(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error)
	// Verify compares what the owners of a company hold, or those of every company: an error is only that it
	// could not be done.
	Verify(ctx context.Context, company message.CompanyID, all bool) ([]client.Verified, error)
	Lead(ctx context.Context, company message.CompanyID, node message.NodeID) error
	// LeadAll chooses a master, and LeadFreely ends that.
	LeadAll(ctx context.Context, node message.NodeID) (client.Mastery, error)
	LeadFreely(ctx context.Context) error
	// Failover takes a node down by calling down, and waits until others lead what it led. The error is that of down.
	Failover(ctx context.Context, node message.NodeID, down func(context.Context) error) (client.Failover, error)
	// Survey looks at what survives of a company that has no majority, and Recover has it begin anew from that. An
	// error says that it need not or cannot be, or without yes what may be lost.
	Survey(ctx context.Context, company message.CompanyID) (client.Recovery, error)
	Recover(ctx context.Context, company message.CompanyID, yes bool) (client.Recovery, error)

	ReadRegister(ctx context.Context, address uint64) (client.Register, error)                                     // NotWritten if it never was
	WriteRegister(ctx context.Context, address uint64, value []byte) (message.Tag, error)                          // up to message.MaxData bytes
	RegisterAt(ctx context.Context, node message.NodeID, address uint64) (client.Register, error)                  // only what that very node stores; NotWritten also where it is none of its replicas
	ListRegisters(ctx context.Context, node message.NodeID, from uint64, most int) ([]client.RegisterEntry, error) // by address; fewer than most mean the end
	RegisterPlace(ctx context.Context, address uint64) (client.RegisterPlace, error)
	RegisterMembers(ctx context.Context) (message.Registers, error)
	// SpreadRegisters keeps registers on exactly these nodes from now on, and returns when the move is done.
	// progress is called with words for a person.
	SpreadRegisters(ctx context.Context, nodes []message.NodeID, progress func(string)) error
	// Where registers are not signed, the next five answer Unsupported.
	Liars(ctx context.Context) ([]client.Liar, error)
	Forgive(ctx context.Context, node message.NodeID) (missing []message.NodeID, err error)
	Writers(ctx context.Context) ([]message.Writer, error)
	ShutOut(ctx context.Context, key message.PublicKey) error
	AdmitWriter(ctx context.Context, key message.PublicKey) error

	RunJob(ctx context.Context, q message.JobRequest) (message.JobResult, error)
	AddJob(ctx context.Context, name string, module []byte) (message.Job, error)
	DropJob(ctx context.Context, name string) error
	Jobs(ctx context.Context) ([]message.Job, error) // the modules; built-ins are always there

	// InDoubt numbers the last allocation, add or cas of which nobody knows whether it happened; 0: there is none. Again asks
	// again for it, so that it is done once.
	InDoubt() uint64
	Again(ctx context.Context) (client.Repeated, error)

	Snapshots
	SnapshotFiles
	Keys
	Transfers
	DocumentStore
	Proofs

	Home() message.NodeID        // the node that the shell is on; another one while that does not answer
	SetTrace(func(client.Event)) // called with each message, from any goroutine; nil ends it
	SetNotice(func(string))      // called with what a command waits for, from any goroutine; nil ends it
}

// Grapher draws "allocations", "cluster" or "elections" as DOT.
type Grapher func(ctx context.Context, what string) (dot string, err error)

// GraphWatcher calls show with what a Grapher draws, and again whenever it changes, until ctx ends or show fails.
type GraphWatcher func(ctx context.Context, what string, show func(dot string) error) error
