package web

import (
	"context"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/health"
	"dmalloc/message"
)

// Heap is what HTTP needs of a heap. The node's client has it, and so has a map in memory. Errors carry a
// message.Code, which becomes the answer's status. Every method ends soon after its context.
type Heap interface {
	MallocWith(ctx context.Context, size uint64, o client.MallocOptions) (message.Allocation, error)
	Free(ctx context.Context, a message.Addr) error
	// InDoubt numbers the last allocation, add or compare-and-swap of which nobody knows whether it happened; 0: there is none.
	InDoubt() uint64
	// The names of allocations. Named answers NotAllocated if nothing has the name.
	Name(ctx context.Context, name string, a message.Addr) error
	Unname(ctx context.Context, name string) error
	Named(ctx context.Context, name string) (message.Addr, error)
	NamesFrom(ctx context.Context, from string, limit int) (names []message.Name, next string, err error)
	Lookup(ctx context.Context, a message.Addr) (message.Allocation, error)
	// Transact makes all changes at one instant if all checks hold then; otherwise the error is a *client.FailedCheck.
	Transact(ctx context.Context, t client.Transaction) (client.Committed, []client.TxResult, error)
	// Table lists allocations by address, from `from` on, at most limit; fewer mean the end.
	Table(ctx context.Context, from message.Addr, limit int) ([]message.Allocation, error)
	// Lease has this very node lease the pages of the block that holds a; a length of 0 is the usual one. Release
	// gives a lease of this node back, Fenced if it has none there.
	Lease(ctx context.Context, a message.Addr, mode string, length time.Duration) (message.Lease, error)
	Release(ctx context.Context, a message.Addr) (message.Lease, error)
	// Sync writes back what this node has absorbed of the block that holds a, or everything if a is 0.
	Sync(ctx context.Context, a message.Addr) (bytes uint64, err error)
	Leases(ctx context.Context) ([]message.Lease, error) // of all nodes
	Directory(ctx context.Context) (*message.Directory, error)
	Nodes(ctx context.Context) ([]client.Node, error)
	Companies(ctx context.Context) ([]client.Company, error)
	// Failover takes a node down by calling down, whose error it returns, and waits until others lead what it led.
	Failover(ctx context.Context, node message.NodeID, down func(context.Context) error) (client.Failover, error)
	Elections(ctx context.Context) ([]message.Tenure, error)
	// Lead makes a node lead a company; LeadAll makes it the master, and LeadFreely ends that.
	Lead(ctx context.Context, company message.CompanyID, node message.NodeID) error
	LeadAll(ctx context.Context, node message.NodeID) (client.Mastery, error)
	LeadFreely(ctx context.Context) error
	// Recover has a company that has no majority begin anew from what survives; without yes it refuses and says what
	// may be lost.
	Recover(ctx context.Context, company message.CompanyID, yes bool) (client.Recovery, error)
	// Status asks every node directly and needs no quorum; an error only means that ctx ended.
	Status(ctx context.Context) (health.Report, error)
	// Picture does the same, and shows more.
	Picture(ctx context.Context) (client.Picture, error)
	// WatchPicture shows the picture at once, and again when it changes, until ctx ends. It calls show from one goroutine.
	WatchPicture(ctx context.Context, show func(client.Picture)) error
	ReadRegister(ctx context.Context, address uint64) (client.Register, error) // NotWritten if it never was
	// WriteRegister writes up to message.MaxData bytes.
	WriteRegister(ctx context.Context, address uint64, value []byte) (message.Tag, error)
	// RegisterAt is only what that very node stores: NotWritten also where it is none of the replicas.
	RegisterAt(ctx context.Context, node message.NodeID, address uint64) (client.Register, error)
	// ListRegisters lists what the node stores, by address, from `from` on, at most `most`; fewer mean the end.
	ListRegisters(ctx context.Context, node message.NodeID, from uint64, limit int) ([]client.RegisterEntry, error)
	RegisterPlace(ctx context.Context, address uint64) (client.RegisterPlace, error)
	RegisterMembers(ctx context.Context) (message.Registers, error)
	// SpreadRegisters keeps the registers on exactly these nodes from now on, and returns when they are there.
	SpreadRegisters(ctx context.Context, nodes []message.NodeID, progress func(string)) error
	RunJob(ctx context.Context, q message.JobRequest) (message.JobResult, error)
	AddJob(ctx context.Context, name string, module []byte) (message.Job, error) // in place of one of that name
	DropJob(ctx context.Context, name string) error
	Jobs(ctx context.Context) ([]message.Job, error) // those that were added
	Memory
	Batches
	Snapshots
	SnapshotFiles
	Keys
	Transfers
	DocumentStore
	DocumentWatches
	Pagers
	Proofs
	Locks
	// Idempotent is the same heap, whose next request is known to the cluster as the first of client id:
	// done once, however often it is asked.
	Idempotent(id message.ClientID, a client.Attempt) Heap
	// CanRemember fails if the directory cannot remember the key of one of its changes, or of a register write.
	CanRemember(ctx context.Context, register bool) error
	// Pin calls lookUp. On a heap from Idempotent it returns the first result that any repetition had under the label.
	Pin(ctx context.Context, label string, lookUp func() ([]byte, error)) ([]byte, error)
	// PinAllocation is Pin for Lookup. It fails if the heap has been restored since the first result.
	PinAllocation(ctx context.Context, a message.Addr) (message.Allocation, error)
}
