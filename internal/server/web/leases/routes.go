package leases

import (
	"context"
	"net/http"
	"time"

	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: leaseRoutes(),
		TypeNames: map[string]string{
			"message.Lease":     "Lease",
			"leases.leaseList":  "LeaseList",
			"leases.syncResult": "SyncResult",
		},
	}
}

// leaseList is the response of GET /v1/leases.
type leaseList struct {
	Leases []message.Lease `json:"leases"`
}

// syncResult is the response to sync: how many bytes were written back.
type syncResult struct {
	Bytes uint64 `json:"bytes"`
}

// nodeLeases is why these routes take no Idempotency-Key.
const nodeLeases = "leases and cached writes are local to the node that receives the request, which does not store keys for them"

func leaseRoutes() []web.Route {
	return []web.Route{
		{
			Method:  "GET",
			Path:    "/v1/leases",
			Name:    "listLeases",
			About:   "list the leases of all nodes in address order",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Handler: web.Listing(web.HandleSimple(listLeases)),
		},
		{
			Method: "POST",
			Path:   "/v1/leases",
			Name:   "lease",
			About: "acquire a lease that lets this node cache the block containing an address: " +
				"r for shared reading, w for exclusive writing",
			Scope:       web.ScopeFull,
			Role:        message.ReadWrite,
			Unkeyed:     nodeLeases,
			RequestName: "AcquireLeaseRequest",
			Body: []input.Field{
				{Name: "address", Kind: input.Address, Required: true, About: "a heap address or an allocation name"},
				{Name: "mode", Kind: input.Text, Required: true, Example: `"r"`, About: "r or w"},
				{
					Name:  "length_ms",
					Kind:  input.Count,
					About: "the duration of the lease in milliseconds, up to 30000 (default 10000)",
				},
			},
			Status:  http.StatusCreated,
			Codes:   []message.Code{message.NotAllocated, message.Leased, message.Fenced, message.Lost},
			Handler: web.Handle(decodeLease, acquireLease),
		},
		{
			Method:  "DELETE",
			Path:    "/v1/leases/{addr}",
			Name:    "release",
			About:   "release this node's lease on the page at an address",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Unkeyed: nodeLeases,
			Status:  http.StatusOK,
			Codes:   []message.Code{message.NotAllocated, message.Fenced},
			Handler: web.Handle(decodeRelease, releaseLease),
		},
		{
			Method:  "POST",
			Path:    "/v1/sync",
			Name:    "sync",
			About:   "write back the changes that this node has cached under its leases",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Unkeyed: nodeLeases,
			Body: []input.Field{
				{
					Name:    "address",
					Kind:    input.Address,
					Example: input.SampleAddress,
					About:   "write back only the block that contains this address or allocation name",
				},
			},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.NotAllocated, message.Fenced},
			Handler: web.Handle(decodeSync, writeBack),
		},
	}
}

func listLeases(ctx context.Context, _ *web.Call, h web.Heap) (leaseList, error) {
	all, err := h.Leases(ctx)
	return leaseList{web.NonNil(all)}, err
}

type leaseRequest struct {
	address message.Addr
	mode    string
	length  time.Duration
}

func decodeLease(d *web.Decoder) leaseRequest {
	a := d.Resolve(web.DecodeField(d, "address", (*input.Field).Address))
	mode := d.Text("mode")
	if mode != "r" && mode != "w" {
		d.Invalidf("invalid lease mode %s: expected r (read) or w (write)", message.Quote(mode))
	}

	ms := d.Uint("length_ms")
	if d.Has("length_ms") && (ms == 0 || ms > message.MaxLease) {
		d.Invalidf("invalid lease duration %d ms: \"length_ms\" must be from 1 to %d; to hold a lease longer, renew it before it expires",
			ms, message.MaxLease)
	}
	return leaseRequest{a, mode, time.Duration(ms) * time.Millisecond}
}

func acquireLease(ctx context.Context, c *web.Call, h web.Heap, in leaseRequest) (message.Lease, error) {
	l, err := h.Lease(ctx, in.address, in.mode, in.length)
	if err == nil {
		c.W.Header().Set("Location", "/v1/leases/"+l.Address.String())
	}
	return l, err
}

func decodeRelease(d *web.Decoder) message.Addr {
	a := d.Resolve(d.Vars[0])
	web.NoBody(d)
	return a
}

func releaseLease(ctx context.Context, _ *web.Call, h web.Heap, a message.Addr) (message.Lease, error) {
	return h.Release(ctx, a)
}

// decodeSync returns the address to write back, or 0 for everything.
func decodeSync(d *web.Decoder) message.Addr {
	d.AllowEmptyBody()
	if !d.Has("address") {
		return 0
	}
	a := d.Resolve(web.DecodeField(d, "address", (*input.Field).Address))
	if a == 0 {
		d.Invalidf("0x0 is not allocated; omit the address to write back everything")
	}
	return a
}

func writeBack(ctx context.Context, _ *web.Call, h web.Heap, a message.Addr) (syncResult, error) {
	n, err := h.Sync(ctx, a)
	return syncResult{n}, err
}
