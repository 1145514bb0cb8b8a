package admin

import (
	"context"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/picture"
	"dmalloc/message"
)

func (h AdminClient) Leaders() *rpc.LeaderCache { return h.backend.Leaders() }

func (h AdminClient) GraphDrawer(what string) (*drawer, error) { return h.drawer(what) }

func (d *drawer) Draw(ctx context.Context, s picture.State) (string, error) { return d.draw(ctx, s) }

func NewSuccessor(c message.CompanyID, n message.NodeID, gapMS int64, term uint64) Successor {
	return Successor{c, n, gapMS, term}
}
