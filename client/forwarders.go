package client

// This file forwards old names to packages rpc, rtt and idempotency while the features move out of this package.

import (
	"context"
	"sync"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/rtt"
	"dmalloc/client/mapped"
	"dmalloc/client/names"
	"dmalloc/client/proofs"
	"dmalloc/message"
)

const (
	allowMoreTime = rpc.AllowMoreTime
	concludeTime  = rpc.CleanupTimeout
	longestTrip   = rtt.Max
	resultLabel   = idempotency.ResultLabel
)

var (
	errSilent       = rpc.ErrSilent
	expired         = rpc.Expired
	list            = rpc.NodeList
	isDefinite      = rpc.IsDefinite
	decodeDirectory = rpc.DecodeDirectory
	isOutcome       = idempotency.IsFinal
	newID           = idempotency.NewID
)

type trip struct{ rtt.Estimate }

func (t trip) after(d time.Duration) trip                       { return trip{t.Add(d)} }
func (t trip) patience(least, most time.Duration) time.Duration { return t.Timeout(least, most) }
func (t trip) least() time.Duration                             { return t.Min() }

type leaders struct{ rpc.LeaderCache }

type leader struct {
	node message.NodeID
	term uint64
}

func (l *leaders) get(c message.CompanyID) (leader, bool) {
	x, ok := l.Get(c)
	return leader{x.Node, x.Term}, ok
}
func (l *leaders) learn(c message.CompanyID, n message.NodeID, term uint64) { l.Learn(c, n, term) }

type requestKey struct {
	idempotency.Key
	id     message.ClientID
	tables *sync.Map
}

func newRequestKey(id message.ClientID) *requestKey {
	k := &requestKey{Key: idempotency.Key{ID: id}, id: id}
	k.tables = &k.Tables
	return k
}

func (h *Heap) current(ctx context.Context) *message.Directory {
	return rpc.CurrentDirectory(ctx, caller{h})
}
func (h *Heap) publish(ctx context.Context) { rpc.PublishDirectory(ctx, caller{h}) }
func (h *Heap) newest(ctx context.Context)  { rpc.LearnNewestDirectory(ctx, caller{h}) }
func (h *Heap) subkey(label string) *Heap   { return idempotency.Subkey(caller{h}, label).h }
func (h *Heap) pins() bool                  { return idempotency.CanPin(caller{h}) }

func (h *Heap) supports(ctx context.Context, check func(*message.Directory) error) error {
	return rpc.Supports(ctx, caller{h}, check)
}

func (h *Heap) sendRecord(ctx context.Context, label string, step uint64, data []byte, refusal error) (*message.Message, error) {
	return idempotency.Record(ctx, caller{h}, label, step, data, refusal)
}

func recall[T any](ctx context.Context, h *Heap, label string) (T, bool, error) {
	return idempotency.Recall[T](ctx, caller{h}, label)
}

func pinned[T any](ctx context.Context, h *Heap, label string, f func() (T, error)) (T, error) {
	return idempotency.Pin(ctx, caller{h}, label, f)
}

func pinnedIn[T any](ctx context.Context, h *Heap, label string, f func() (T, *message.Company, error)) (T, error) {
	return idempotency.PinLookup(ctx, caller{h}, label, f)
}

func decideOnce[T any](ctx context.Context, h *Heap, op message.Op, run func(*Heap) (T, error), resume func(*Heap, []byte) (T, error)) (T, error) {
	return idempotency.Decide(ctx, caller{h}, op, func(c caller) (T, error) { return run(c.h) }, func(c caller, b []byte) (T, error) { return resume(c.h, b) })
}

func changeOnce(ctx context.Context, h *Heap, op message.Op, run func(*Heap) error) error {
	return idempotency.Once(ctx, caller{h}, op, func(c caller) error { return run(c.h) })
}

type receiptsKey = proofs.ContextKey

func (h *Heap) saveMapped(ctx context.Context, of []message.Company) bool {
	return mapped.Save(ctx, h.MapClient, of)
}

func (h *Heap) namesInSnapshot(ctx context.Context, d *message.Directory, of []message.Company) ([]message.Name, error) {
	return names.InSnapshot(ctx, h.NameClient, d, of)
}
