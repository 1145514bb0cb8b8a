package kv

import (
	"context"
	"math/rand/v2"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// MoveSlots transfers the keys of the move that the directory has recorded for a table (s.Move), or moves them back if it was
// cancelled. It does not change the directory. It can be repeated after any failure, and may run in several clients at once.
// progress, which may be nil, gets the totals so far after each batch.
//
// OutOfMemory means that the receiving company is full, Missing that the table is being dropped, and Stale that the directory has
// another move by now.
func (st *Store) MoveSlots(ctx context.Context, s *Schema, progress func(keys, bytes uint64)) error {
	mv := st.Unkeyed().mover(ctx, &s.Table)
	mv.Progress = progress
	return mv.Move()
}

// RepairPlacement makes the companies agree again on who owns the keys of a table, after a recovery has rolled one of them back.
// It is safe at any time, and it also shortens chains of redirects.
func (st *Store) RepairPlacement(ctx context.Context, s *Schema) error {
	return st.RepairIn(ctx, &s.Table, 0) // 0 selects all companies
}

// RepairIn is RepairPlacement for company c alone, or for all companies if c is 0. See [slots.Mover.RepairIn].
func (st *Store) RepairIn(ctx context.Context, t *message.Table, c message.CompanyID) error {
	return st.Unkeyed().mover(ctx, t).RepairIn(c)
}

// mover returns the Mover of a table, which has the protocol of a move, and sends its messages through st.
func (st *Store) mover(ctx context.Context, t *message.Table) *slots.Mover {
	return &slots.Mover{
		Cluster:   moverClient{st, rpc.WithoutReceipts(ctx)},
		Table:     t,
		BatchKeys: uint64(st.Thresholds().MoveKeys),
	}
}

// moverClient adapts a Store to the interface slots.Cluster.
type moverClient struct {
	st  *Store
	ctx context.Context //nolint:containedctx // it lives for one call of the mover
}

func (mc moverClient) Decided() (*message.Directory, error) { return mc.st.Decided(mc.ctx) }
func (mc moverClient) NewTxn() message.Txn                  { return mc.st.Unkeyed().NewTxn() }

// Send returns a refusal as a reply, not as an error.
func (mc moverClient) Send(c message.CompanyID, m *message.Message) (*message.Message, error) {
	a, err := commit.SendPart(mc.ctx, mc.st.Client.Unkeyed(), c, m)
	if a != nil {
		return a, nil
	}
	return nil, err
}

// Resolve completes a transaction of the mover in company c, as its home has decided. It does its best, and ignores errors.
func (mc moverClient) Resolve(txn message.Txn, home, c message.CompanyID) {
	ctx, cancel := mc.st.WithTimeout(context.WithoutCancel(mc.ctx), rpc.CleanupTimeout)
	defer cancel()
	step := func(c message.CompanyID, op message.Op) (*message.Message, error) {
		m := message.New(op)
		m.Txn = txn
		return mc.st.Ask(ctx, c, m)
	}

	// Ask the home for its decision, and apply it in c. After a commit, FINISH lets the home forget the decision.
	a, err := step(home, message.OUTCOME)
	if err != nil {
		return
	}
	if !a.OutcomeReply().Committed {
		_, _ = step(c, message.ABORT)
		return
	}
	if _, err := step(c, message.COMMITPREPARED); err == nil {
		_, _ = step(home, message.FINISH)
	}
}

// moveBackoff limits the random part of a pause in a move.
var moveBackoff = backoff.Exponential{First: time.Millisecond, Max: 16 * time.Millisecond}

// Pause sleeps before retry n, with exponential backoff and jitter.
func (mc moverClient) Pause(n int) error {
	jitter := rand.N(moveBackoff.Delay(n))
	if wait.Sleep(mc.ctx, time.Millisecond/2+jitter) {
		return nil
	}
	return rpc.Expired(mc.ctx, "waiting for transactions on the moving keys to finish", "the move can be continued")
}

// versionMargin exceeds the versions and log indexes that a company can use up between two steps of one operation.
const versionMargin = 1 << 20

// restoreVersionOrder prepares the removal of a namespace whose documents have moved.
//
// The versions of a document must keep growing even if its namespace is removed and created again (DIRECTORY16). Each company
// issues its own versions, and the new namespace starts in the original companies again. So restoreVersionOrder finds the
// highest version of all the namespace's companies, and raises the original ones above it by writing their markers with a higher
// version.
func (st *Store) restoreVersionOrder(ctx context.Context, s *Schema) error {
	var floor uint64
	for _, c := range s.CompanyIDs() {
		// The REFRESH is sent only for its reply, which has the company's log index and its newest version.
		m := message.New(message.REFRESH)
		m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: s.MarkerKey()})
		a, err := st.Ask(ctx, c, m)
		if err != nil {
			return err
		}
		floor = max(floor, a.Index, a.RefreshReply().Newest)
	}

	firstCompanies := s.CompanyIDs()[:s.Companies-1] // s.Companies counts the directory too
	for _, c := range firstCompanies {
		marker := message.Item{
			Kind:    message.SetKey,
			Key:     s.MarkerKey(),
			Value:   markerDropped,
			Version: floor + versionMargin,
		}
		if err := st.changeWithRetry(ctx, c, marker); err != nil {
			return err
		}
	}
	return nil
}
