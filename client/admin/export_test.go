package admin

import (
	"context"

	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

func (ac AdminClient) NewRenderer(what string) (*renderer, error) {
	return ac.newRenderer(what, mapTimeout)
}

func (r *renderer) Render(ctx context.Context, s picture.State) (string, error) {
	return r.render(ctx, s)
}

func NewSuccessor(c message.CompanyID, n message.NodeID, gapMS int64, term uint64) Successor {
	return Successor{c, n, gapMS, term}
}

func (ac AdminClient) NewLiveRenderer() (*renderer, error) {
	return ac.newRenderer("", liveGraphTimeout)
}
