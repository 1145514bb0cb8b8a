package repl

import (
	"context"
	"io"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/lab/drill"
	"dmalloc/message"
)

// Heap is the part of api.Heap that is safe to call through a substitute. The shell replaces the first group of methods with those of
// a transaction, of a snapshot, or of a batch of script lines. Commands call all other methods on Options.Heap.
type Heap interface {
	ReadAt(ctx context.Context, p []byte, a message.Addr) error
	Write(ctx context.Context, p []byte, a message.Addr) (client.Written, error)
	Free(ctx context.Context, a message.Addr) error
	// Lookup returns the allocation that contains a.
	Lookup(ctx context.Context, a message.Addr) (message.Allocation, error)
	// Table lists allocations by address. Fewer than limit means that there are no more.
	Table(ctx context.Context, from message.Addr, limit int) ([]message.Allocation, error)
	// Named fails with NotAllocated if no allocation has the name.
	Named(ctx context.Context, name string) (message.Addr, error)
	NamesOf(ctx context.Context, addresses []message.Addr) (map[message.Addr]string, error)
	// Leases lists the leases of all nodes. With an error, it returns those that it could get.
	Leases(ctx context.Context) ([]message.Lease, error)
	TableGet(ctx context.Context, table, key string) (client.TableRow, error)
	TablePut(ctx context.Context, table, key string, value []byte, ifVersion uint64) (client.TableRow, error)
	TableScan(ctx context.Context, table string, q client.TableQuery) (rows []client.TableRow, next string, err error)
	TableSave(ctx context.Context, table, key string, w io.Writer) (client.TableRow, error)
	Document(ctx context.Context, name string) (d *client.Document, rev uint64, err error)
	Documents(ctx context.Context, ns, from string, limit int) (rows []client.DocumentRow, next string, err error)
	Directory(ctx context.Context) (*message.Directory, error)

	NamesFrom(ctx context.Context, from string, limit int) (names []message.Name, next string, err error)
	Companies(ctx context.Context) ([]client.Company, error)
	// Status asks every node directly and needs no quorum. It fails only if ctx ends.
	Status(ctx context.Context) (health.Report, error)
	// InDoubt returns the sequence number of the last allocation, add or cas whose outcome is unknown, or 0 if there is none.
	InDoubt() uint64
	// Home returns the shell's node, or another one while that is unreachable.
	Home() message.NodeID
	// SetTrace sets a function that any goroutine may call with each message; nil removes it.
	SetTrace(func(client.Event))
	// SetNotice sets a function that any goroutine may call with the reason why a command waits; nil removes it.
	SetNotice(func(string))
}

// Grapher renders "allocations", "cluster" or "elections" as DOT.
type Grapher func(ctx context.Context, view string) (dot string, err error)

// GraphWatcher calls show with a Grapher's output, immediately and after every change, until ctx ends or show fails.
type GraphWatcher func(ctx context.Context, view string, show func(dot string) error) error

// Dialer creates another client of the cluster, which sends its requests to node first, or to any node for NoNode. Each client has
// its own state for deduplicating retries. The caller calls close once.
type Dialer func(ctx context.Context, node message.NodeID) (heap api.Heap, close func(), err error)

// DrillSetup is what a drill needs from the program around the shell. Its zero value gives a drill without these parts.
type DrillSetup struct {
	HTTP    *drill.HTTPAccess
	Command func(ctx context.Context) (drill.UserProcess, error) // starts the user's program
}
