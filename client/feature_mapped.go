package client

import (
	"context"

	"dmalloc/client/mapped"
	"dmalloc/message"
)

// SharedPage is what the nodes have seen of one page of a shared memory.
type SharedPage = mapped.SharedPage

// MapWith is Map, except that if exclusive is set, it refuses a name that is taken, and the name may be empty.
func (f ForNodes) MapWith(ctx context.Context, name string, size uint64, exclusive bool) (message.Mapped, error) {
	return mapped.MapWith(ctx, f.h.MapClient, name, size, exclusive)
}

// MapStep logs one step of MAP. The mapping that it returns has neither members nor units.
func (f ForNodes) MapStep(ctx context.Context, x *message.Mapping, step uint64, s message.MapStep) (*message.Mapping, error) {
	return mapped.MapStep(ctx, f.h.MapClient, x, step, s)
}

// Mappings returns all mappings of a company.
func (f ForNodes) Mappings(ctx context.Context, c message.CompanyID) ([]*message.Mapping, error) {
	return mapped.Mappings(ctx, f.h.MapClient, c)
}

// AtAddress sends m to the leader of the company whose address range contains m.Address. It returns a refusal as an error.
func (f ForNodes) AtAddress(ctx context.Context, m *message.Message) (*message.Message, error) {
	return mapped.AtAddress(ctx, f.h.MapClient, m)
}

// Mapd returns the report of a node's mapd. See [mapped.Mapd].
func (f ForNodes) Mapd(ctx context.Context, n message.NodeID, start bool, page message.Addr) (message.MapdReport, error) {
	return mapped.Mapd(ctx, f.h.MapClient, n, start, page)
}

// Mapds returns the report of each reachable node that runs a mapd.
func (f ForNodes) Mapds(ctx context.Context) map[message.NodeID]message.MapdReport {
	return mapped.Mapds(ctx, f.h.MapClient)
}

// The methods of caller below implement mapped.Backend, which documents them.

func (c caller) MallocInOneCompany(ctx context.Context, size uint64, name string, anonymous bool) (message.Allocation, error) {
	ctx = context.WithValue(ctx, unspreadKey{}, true) // tells allocateWith to prefer one company, the emptiest
	if anonymous {
		return c.h.allocate(ctx, size, message.AcksDefault)
	}
	return c.h.MallocNamed(ctx, size, name)
}

func (c caller) CompanyOf(ctx context.Context, a message.Addr) (message.CompanyID, error) {
	return c.h.companyOf(ctx, a)
}

func (c caller) Named(ctx context.Context, name string) (message.Addr, error) {
	return c.h.Named(ctx, name)
}
