package web

import (
	"context"
	"net/http"
	"time"

	"dmalloc/message"
)

// leaseList is the answer of GET /v1/leases.
type leaseList struct {
	Leases []message.Lease `json:"leases"`
}

// syncResult is the answer to sync: how many bytes were written back.
type syncResult struct {
	Bytes uint64 `json:"bytes"`
}

// nodeLeases is why these routes take no Idempotency-Key.
const nodeLeases = "leases and cached writes are local to the node that receives the request, which does not store keys for them"

func leaseRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/leases", name: "listLeases", scope: scopeFull, role: message.ReadOnly, about: "list the leases of all nodes in address order",
			status: http.StatusOK, handler: handleSimple(listLeases)},
		{method: "POST", path: "/v1/leases", name: "lease", scope: scopeFull, role: message.ReadWrite, unkeyed: nodeLeases, about: "acquire a lease that lets this node cache the block containing an address: r for shared reading, w for exclusive writing",
			body: []field{{name: "address", kind: Address, required: true, about: "a heap address or an allocation name"},
				{name: "mode", kind: Text, required: true, example: `"r"`, about: "r or w"},
				{name: "length_ms", kind: Count, about: "the duration of the lease in milliseconds, up to 30000 (default 10000)"}},
			requestName: "AcquireLeaseRequest", status: http.StatusCreated, codes: []message.Code{message.NotAllocated, message.Leased, message.Fenced, message.Lost}, handler: handle(decodeLease, acquireLease)},
		{method: "DELETE", path: "/v1/leases/{addr}", name: "release", scope: scopeFull, role: message.ReadWrite, unkeyed: nodeLeases, about: "release this node's lease on the page at an address",
			status: http.StatusOK, codes: []message.Code{message.Fenced}, handler: handle(decodeRelease, releaseLease)},
		{method: "POST", path: "/v1/sync", name: "sync", scope: scopeFull, role: message.ReadWrite, unkeyed: nodeLeases, about: "write back the changes that this node has cached under its leases",
			body:   []field{{name: "address", kind: Address, example: sampleAddress, about: "write back only the block that contains this address or allocation name"}},
			status: http.StatusOK, codes: []message.Code{message.NotAllocated, message.Fenced}, handler: handle(decodeSync, writeBack)},
	}
}

func listLeases(ctx context.Context, _ *call, h Heap) (leaseList, error) {
	all, err := h.Leases(ctx)
	return leaseList{nonNil(all)}, err
}

type leaseRequest struct {
	address message.Addr
	mode    string
	length  time.Duration
}

func decodeLease(d *decoder) leaseRequest {
	a, mode := d.resolve(decodeField(d, "address", (*field).address)), d.text("mode")
	if mode != "r" && mode != "w" {
		d.invalidf("invalid lease mode %s: expected r (read) or w (write)", message.Quote(mode))
	}
	ms := d.uint("length_ms")
	if d.has("length_ms") && (ms == 0 || ms > message.MaxLease) {
		d.invalidf("invalid lease duration %d ms: \"length_ms\" must be from 1 to %d; to hold a lease longer, renew it before it expires", ms, message.MaxLease)
	}
	return leaseRequest{a, mode, time.Duration(ms) * time.Millisecond}
}

func acquireLease(ctx context.Context, c *call, h Heap, in leaseRequest) (message.Lease, error) {
	l, err := h.Lease(ctx, in.address, in.mode, in.length)
	if err == nil {
		c.w.Header().Set("Location", "/v1/leases/"+l.Address.String())
	}
	return l, err
}

func decodeRelease(d *decoder) message.Addr {
	a := d.resolve(d.vars[0])
	noBody(d)
	return a
}

func releaseLease(ctx context.Context, _ *call, h Heap, a message.Addr) (message.Lease, error) {
	return h.Release(ctx, a)
}

// decodeSync returns the address to write back, or 0 for everything.
func decodeSync(d *decoder) message.Addr {
	d.allowEmptyBody()
	if !d.has("address") {
		return 0
	}
	a := d.resolve(decodeField(d, "address", (*field).address))
	if a == 0 {
		d.invalidf("0x0 is not allocated; omit the address to write back everything")
	}
	return a
}

func writeBack(ctx context.Context, _ *call, h Heap, a message.Addr) (syncResult, error) {
	n, err := h.Sync(ctx, a)
	return syncResult{n}, err
}
