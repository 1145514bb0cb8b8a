package group

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

const (
	// MinOps is the size of the smallest group. A group takes several round trips itself, so it would gain little on fewer lines.
	MinOps = 16
	// MaxOps is the size of the largest group. It limits how many lines share an unknown outcome, and how many must be sent again one
	// by one after a refusal.
	MaxOps = 256
	// MaxBytes is the size of the largest read or write in a group.
	MaxBytes = 4 << 10
	// MinTimeout is the shortest timeout under which lines are grouped. A group must not time out where its lines would not.
	MinTimeout = time.Second

	maxValues           = 8 << 20     // bytes that the gets of a group may return
	leaseTimeoutDivisor = 10          // listing the leases needs every company, so it gets only a tenth of the timeout
	grace               = time.Second // for a transaction to finish after an interrupt, so that its outcome is known
	backoffFactor       = 20          // after a slow failure, no group is tried for this multiple of its duration
)

// Cluster is what a Runner needs of a heap.
type Cluster interface {
	Directory(ctx context.Context) (*message.Directory, error)
	Leases(ctx context.Context) ([]message.Lease, error)
	ApplyTogether(ctx context.Context, changes []client.TxChange) (applied []client.Applied, refused bool, err error)
	ReadBatch(ctx context.Context, reads []client.Range) error
	TableGetBatchUpTo(ctx context.Context, table string, keys []string, limit int) ([]client.TableRow, error)
	Transact(ctx context.Context, t client.Transaction) (client.Committed, []client.TxResult, error)
}

// Kind says what an Op does. A group has only one kind.
type Kind uint8

const (
	Read  Kind = iota // of memory or of a key
	Store             // a write or a put
	Free              // separate from Store, because a put cannot reuse space freed in the same transaction
)

// Op is the request of one line. It is about a key if it has a Table, and about memory otherwise.
type Op struct {
	Kind       Kind
	Address    message.Addr
	Handle     message.Handle // of the allocation that Address must reach; zero for a bare address
	Table, Key string
	Data       []byte // what is stored, or the buffer for a read of memory
}

// Answer is the result of an Op. The shell calls its methods instead of the heap's when it runs the Op's line.
type Answer struct {
	directory *message.Directory // as it was when the group was checked
	applied   client.Applied     // the result of a change, or the row that a get has read
	data      []byte             // the bytes of a read of memory
	err       error
}

// The methods of Answer ignore their arguments, because the request has already been performed with those of the same line.

func (a *Answer) Directory(context.Context) (*message.Directory, error) { return a.directory, nil }

func (a *Answer) Write(context.Context, []byte, message.Addr) (client.Written, error) {
	return a.applied.Written, a.err
}

func (a *Answer) ReadAt(_ context.Context, p []byte, _ message.Addr) error {
	copy(p, a.data)
	return a.err
}

func (a *Answer) Free(context.Context, message.Addr) error { return a.err }

func (a *Answer) TablePut(context.Context, string, string, []byte, uint64) (client.TableRow, error) {
	return a.applied.Row, a.err
}

func (a *Answer) TableGet(context.Context, string, string) (client.TableRow, error) {
	return a.applied.Row, a.err
}

// Runner performs the groups of one script. One goroutine uses it.
type Runner struct {
	cluster Cluster
	resume  time.Time // the end of the backoff; no group is tried before then
}

// NewRunner returns a Runner for a cluster.
func NewRunner(c Cluster) *Runner { return &Runner{cluster: c} }

// Do performs ops, which are all of one kind, and returns an Answer for each. If it returns nil, nothing was changed, and the
// caller must run the lines one by one.
func (r *Runner) Do(ctx context.Context, ops []Op, timeout time.Duration) []Answer {
	start := time.Now()
	if len(ops) < MinOps || timeout < MinTimeout || start.Before(r.resume) {
		return nil
	}

	answers, err := r.do(ctx, ops, timeout)

	// A group that fails slowly, as during an outage, only delays its lines. Back off, so that such attempts take little of the time.
	took := time.Since(start)
	slow := took >= timeout/leaseTimeoutDivisor // at least the shortest time limit of any step
	if err != nil && slow {
		r.resume = time.Now().Add(backoffFactor * took)
	}
	return answers
}

// do is Do without the backoff. It returns neither answers nor an error if the ops cannot be grouped.
func (r *Runner) do(ctx context.Context, ops []Op, timeout time.Duration) ([]Answer, error) {
	handles := make([]message.Handle, len(ops))
	for i, op := range ops {
		handles[i] = op.Handle
	}
	ctx, err := client.WithHandles(ctx, handles...)
	if err != nil {
		return nil, err
	}

	limited, cancel := context.WithTimeout(ctx, timeout) // hasWriteLease and change derive their own limits from ctx
	defer cancel()
	d, err := r.cluster.Directory(limited)
	if err != nil {
		return nil, err
	}
	unfit := func(op Op) bool { return !op.fits(d) }
	if slices.ContainsFunc(ops, unfit) {
		return nil, nil
	}

	accessesMemory := slices.ContainsFunc(ops, func(op Op) bool { return op.Table == "" })
	if accessesMemory { // a transaction would revoke a write lease, whereas a single request goes to its holder (GROUP3)
		leased, err := r.hasWriteLease(ctx, timeout/leaseTimeoutDivisor)
		if leased || err != nil {
			return nil, err
		}
	}

	answers := make([]Answer, len(ops))
	for i := range answers {
		answers[i].directory = d
	}
	if ops[0].Kind != Read {
		err = r.change(ctx, ops, answers, timeout)
	} else {
		err = r.read(limited, ops, answers)
	}
	if err != nil {
		return nil, err
	}
	return answers, nil
}

// fits reports whether a transaction or a batch does exactly what op's command would. That is not so in three cases, for which the
// client has special code: a free in a cluster whose nodes preallocate blocks (Settings.Runs), a table whose keys are derived from
// the contents of its values, and a namespace of documents (a table with a pager).
func (op Op) fits(d *message.Directory) bool {
	if op.Kind == Free {
		return d.Settings.Runs == 0
	}
	if op.Table == "" {
		return !op.Address.Sparse() // batches and transactions reach only the companies
	}
	t := d.Table(op.Table)
	return t != nil && t.Key != "content" && t.Pager == nil
}

// hasWriteLease reports whether any node holds a write lease (GROUP3).
func (r *Runner) hasWriteLease(ctx context.Context, wait time.Duration) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	leases, err := r.cluster.Leases(ctx)
	return slices.ContainsFunc(leases, func(l message.Lease) bool { return l.Mode == "w" }), err
}

// change applies ops as one transaction (GROUP1), and fills in answers. It returns an error only if nothing was changed.
func (r *Runner) change(ctx context.Context, ops []Op, answers []Answer, timeout time.Duration) error {
	changes := make([]client.TxChange, len(ops))
	for i, op := range ops {
		changes[i] = client.TxChange{
			Kind:    client.TxWrite,
			Address: op.Address,
			Table:   op.Table,
			Key:     op.Key,
			Data:    op.Data,
		}
		if op.Table != "" {
			changes[i].Kind = client.TxPut
		} else if op.Kind == Free {
			changes[i].Kind = client.TxFree
		}
	}

	if err := ctx.Err(); err != nil {
		return err
	}

	// If the user interrupts the command, the transaction gets the grace period to finish, so that its outcome is known.
	txCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(grace, cancel) })
	defer stop()
	applied, refused, err := r.cluster.ApplyTogether(txCtx, changes)
	if refused { // nothing was changed
		return err
	}
	if err != nil { // the outcome is unknown, so every line fails, and none may be sent again
		copy(answers, Failed(len(ops), err))
	}
	for i, a := range applied {
		answers[i].applied = a
	}
	return nil
}

// Failed returns the answers for a group of n whose outcome is unknown.
func Failed(n int, err error) []Answer {
	answers := make([]Answer, n)
	for i := range answers {
		answers[i].err = fmt.Errorf("%w (command %d of %d that were sent together: either all of them take effect, or none)", err, i+1, n)
	}
	return answers
}

// read reads ops in batches, and then checks that all results held at one instant (GROUP2).
func (r *Runner) read(ctx context.Context, ops []Op, answers []Answer) error {
	var ranges []client.Range
	gets := map[string][]int{} // indexes of ops, by table
	for i, op := range ops {
		if op.Table == "" {
			ranges = append(ranges, client.Range{Address: op.Address, Data: op.Data})
			answers[i].data = op.Data // ReadBatch fills this buffer
		} else {
			gets[op.Table] = append(gets[op.Table], i)
		}
	}
	if len(gets) > len(ops)/4 { // each table takes a round trip, so the group would gain little
		return message.Errorf(message.InvalidArgument, "the lines read too many tables")
	}

	if err := r.cluster.ReadBatch(ctx, ranges); err != nil {
		return err
	}
	for table, indexes := range gets {
		if err := r.getKeys(ctx, table, indexes, ops, answers, maxValues/len(gets)); err != nil {
			return err
		}
	}

	// A transaction that has only conditions succeeds if all bytes and versions are still as they were read.
	checks := make([]client.TxCheck, len(ops))
	for i, op := range ops { // a missing key has version 0, which checks that it is absent
		checks[i] = client.TxCheck{
			Address: op.Address,
			Data:    op.Data,
			Table:   op.Table,
			Key:     op.Key,
			Version: answers[i].applied.Row.Version,
		}
	}
	_, _, err := r.cluster.Transact(ctx, client.Transaction{If: checks})
	return err
}

// getKeys gets the keys of the ops at indexes, which are all in one table, and fills in their answers. limit bounds the bytes of
// the values. A missing key is the error of its own answer only.
func (r *Runner) getKeys(
	ctx context.Context, table string, indexes []int, ops []Op, answers []Answer, limit int,
) error {
	keys := make([]string, len(indexes))
	for n, i := range indexes {
		keys[n] = ops[i].Key
	}

	rows, batchErr := r.cluster.TableGetBatchUpTo(ctx, table, keys, limit)
	for n, i := range indexes {
		switch err := client.ErrorAt(batchErr, n); { // the error of the nth key
		case err == nil:
			answers[i].applied.Row = rows[n]
		case message.CodeOf(err) == message.Missing:
			answers[i].err = err
		default:
			return err
		}
	}
	return nil
}
