package snapshots

import (
	"context"

	"dmalloc/client/internal/idempotency"
	"dmalloc/message"
)

// Backend is what snapshots need from the rest of the client.
type Backend interface {
	idempotency.Caller
	// Settle commits or aborts a transaction that is prepared in company, according to the decision of its home company.
	Settle(ctx context.Context, company, home message.CompanyID, txn message.Txn) error
	// SaveMapped writes the dirty pages of mapped allocations in these companies to the log. It reports whether there were
	// mappings and all of them were saved.
	SaveMapped(ctx context.Context, companies []message.Company) bool
	// HeldNames returns the names in d that belong in a snapshot of these companies, which must be frozen.
	HeldNames(ctx context.Context, d *message.Directory, companies []message.Company) ([]message.Name, error)
	// HeldLocks lists the locks, whose company must be frozen.
	HeldLocks(ctx context.Context) ([]message.HeldLock, error)
	// RegisterAddresses lists, in order, every register that has been written, and possibly some that are being written.
	// With Unavailable, it returns those that it found.
	// Unless pause is 0, the replicas first pause writes for as long as the directory has that epoch.
	RegisterAddresses(ctx context.Context, pause uint64) ([]uint64, error)
	// ReadQuorum reads a register linearizably. With NotWritten, it returns the tag of an erased register.
	// pause is as in RegisterAddresses.
	ReadQuorum(ctx context.Context, address, pause uint64) ([]byte, message.Tag, error)
	// Overwrite writes a register under the given tag.
	Overwrite(ctx context.Context, address uint64, tag message.Tag, value []byte) error
}

// SnapshotClient takes, lists, checks, exports and restores snapshots. client.Heap embeds it, so programs call its methods on a
// Heap. It is safe for concurrent use.
type SnapshotClient struct{ backend Backend }

// New returns a client that sends its requests through b.
func New(b Backend) SnapshotClient { return SnapshotClient{b} }
