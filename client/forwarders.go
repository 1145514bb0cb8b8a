package client

// This file forwards old names to packages rpc, rtt and idempotency while the features move out of this package.

import (
	"context"
	"sync"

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

type leaders struct{ rpc.LeaderCache }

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

func (h *Heap) pins() bool { return idempotency.CanPin(caller{h}) }

func (h *Heap) supports(ctx context.Context, check func(*message.Directory) error) error {
	return rpc.Supports(ctx, caller{h}, check)
}

func recall[T any](ctx context.Context, h *Heap, label string) (T, bool, error) {
	return idempotency.Recall[T](ctx, caller{h}, label)
}

func pinned[T any](ctx context.Context, h *Heap, label string, f func() (T, error)) (T, error) {
	return idempotency.Pin(ctx, caller{h}, label, f)
}

type receiptsKey = proofs.ContextKey

func (h *Heap) saveMapped(ctx context.Context, of []message.Company) bool {
	return mapped.Save(ctx, h.MapClient, of)
}

func (h *Heap) namesInSnapshot(ctx context.Context, d *message.Directory, of []message.Company) ([]message.Name, error) {
	return names.InSnapshot(ctx, h.NameClient, d, of)
}
