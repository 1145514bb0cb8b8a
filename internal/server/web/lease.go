package web

import (
	"net/http"
	"time"

	"dmalloc/message"
)

// leaseList is the answer of GET /v1/leases.
type leaseList struct {
	Leases []message.Lease `json:"leases"`
}

// synced is the answer to sync: how many bytes were written back.
type synced struct {
	Bytes uint64 `json:"bytes"`
}

func leaseRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/leases", name: "listLeases", scope: full, about: "list the leases of all nodes in address order",
			status: http.StatusOK, answer: leaseList{}, handle: (*call).leases},
		{method: "POST", path: "/v1/leases", name: "lease", scope: full, unkeyed: nodeLeases, about: "acquire a lease that lets this node cache the block containing an address: r for shared reading, w for exclusive writing",
			body:   []field{{"address", spot, must, "a heap address or an allocation name"}, {"mode", text, must, "r or w"}, {"length_ms", count, may, "the duration of the lease in milliseconds, up to 30000 (default 10000)"}},
			status: http.StatusCreated, answer: message.Lease{}, codes: []message.Code{message.NotAllocated, message.Leased, message.Fenced, message.Lost}, handle: (*call).lease},
		{method: "DELETE", path: "/v1/leases/{addr}", name: "release", scope: full, unkeyed: nodeLeases, about: "release this node's lease on the page at an address",
			status: http.StatusOK, answer: message.Lease{}, codes: []message.Code{message.Fenced}, handle: (*call).release},
		{method: "POST", path: "/v1/sync", name: "sync", scope: full, unkeyed: nodeLeases, about: "write back the changes that this node has cached under its leases",
			body:   []field{{"address", spot, may, "write back only the block that contains this address or allocation name"}},
			status: http.StatusOK, answer: synced{}, codes: []message.Code{message.NotAllocated, message.Fenced}, handle: (*call).sync},
	}
}

func (c *call) leases() error {
	ctx, cancel := c.context()
	defer cancel()
	all, err := c.s.cfg.Heap.Leases(ctx)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, leaseList{list(all)})
}

// leaseAsked is what the body of a request for a lease says.
func (c *call) leaseAsked() (a message.Addr, mode string, length time.Duration, err error) {
	got, release, err := c.members()
	if err != nil {
		return 0, "", 0, err
	}
	defer release()
	fields := c.route.body
	if a, err = c.addressIn(&fields[0], got); err != nil {
		return 0, "", 0, err
	}
	word, err := fields[1].string(got)
	if err != nil {
		return 0, "", 0, err
	}
	if mode = string(word); mode != "r" && mode != "w" {
		return 0, "", 0, message.Errorf(message.InvalidArgument, "invalid lease mode %s: expected r (read) or w (write)", message.Quote(mode))
	}
	if got[fields[2].name] != nil {
		ms, err := fields[2].bits(got)
		if err != nil {
			return 0, "", 0, err
		}
		if ms == 0 || ms > message.MaxLease {
			return 0, "", 0, message.Errorf(message.InvalidArgument, "invalid lease duration %d ms: \"length_ms\" must be from 1 to %d; to hold a lease longer, renew it before it expires", ms, message.MaxLease)
		}
		length = time.Duration(ms) * time.Millisecond
	}
	return a, mode, length, nil
}

func (c *call) lease() error {
	a, mode, length, err := c.leaseAsked()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	l, err := c.s.cfg.Heap.Lease(ctx, a, mode, length)
	if err != nil {
		return err
	}
	c.answer.Header().Set("Location", "/v1/leases/"+l.Address.String())
	return c.json(http.StatusCreated, l)
}

func (c *call) release() error {
	a, err := c.address()
	if err != nil {
		return err
	}
	if _, err := c.object(); err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	l, err := c.s.cfg.Heap.Release(ctx, a)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, l)
}

func (c *call) sync() error {
	a, err := c.syncAsked()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	n, err := c.s.cfg.Heap.Sync(ctx, a)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, synced{n})
}

// syncAsked reads the body of sync, which may be empty: 0 is everything.
func (c *call) syncAsked() (message.Addr, error) {
	if c.r.ContentLength == 0 {
		return 0, nil
	}
	got, release, err := c.members()
	if err != nil {
		return 0, err
	}
	defer release()
	f := c.route.body[0]
	if got[f.name] == nil {
		return 0, nil
	}
	a, err := c.addressIn(&f, got)
	if err == nil && a == 0 {
		err = message.Errorf(message.InvalidArgument, "0x0 is not allocated; omit the address to write back everything")
	}
	return a, err
}
