package client

import (
	"context"

	"dmalloc/client/leases"
	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

// The methods of caller below implement leases.Backend, which documents them.

func (c caller) LeaseCache() *leases.Cache   { return c.h.leases }
func (c caller) ForgetBlocks(a message.Addr) { c.h.forgetSpan(a) }
func (c caller) TransferWindow() int         { return c.h.cfg.Window }

func (c caller) Locate(ctx context.Context, a message.Addr) (span.Place, error) {
	return c.h.find(ctx, a)
}

func (c caller) AskHolder(
	ctx context.Context,
	holder message.NodeID,
	company message.CompanyID,
	m *message.Message,
) (*message.Message, error) {
	return c.h.askHolder(ctx, holder, company, m)
}

func (c caller) Access(
	ctx context.Context,
	a message.Addr,
	m *message.Message,
	send func(context.Context, message.CompanyID, *message.Message) (*message.Message, error),
) (*message.Message, error) {
	const length = 0 // no check that a range stays within one block
	return c.h.accessBy(ctx, a, length, m, send)
}
