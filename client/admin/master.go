package admin

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// Mastery says what has come of the choice of a master.
type Mastery struct {
	Node  message.NodeID      `json:"node"`
	Leads []message.CompanyID `json:"leads"` // that it owns, and leads now
	Later []message.CompanyID `json:"later"` // that it owns, and will lead as soon as it can
	Other []message.CompanyID `json:"other"` // that it does not own: others lead them
}

// takeoverTime is how long LeadAll waits for a master to lead. After that the nodes go on without the caller.
const takeoverTime = 3 * time.Second

// LeadAll makes a node the master: it leads all companies that it owns, the directory too, and does so again whenever it is back.
// It returns when the node leads them, or after a few seconds. The choice lasts until another one, or LeadFreely.
func (h AdminClient) LeadAll(ctx context.Context, node message.NodeID) (Mastery, error) {
	return idempotency.Decide(ctx, h.backend, message.MASTER, func(b Backend) (Mastery, error) {
		choice := message.New(message.MASTER)
		choice.Value = uint64(node)
		if err := b.Commit(ctx, choice); err != nil {
			return Mastery{Node: node}, err
		}
		return New(b).takeOver(ctx, node)
	}, func(b Backend, _ []byte) (Mastery, error) { return New(b).takeOver(ctx, node) })
}

// takeOver transfers to a node the leadership of its companies, if it is still the master.
func (h AdminClient) takeOver(ctx context.Context, node message.NodeID) (Mastery, error) {
	m := Mastery{Node: node, Leads: []message.CompanyID{}, Later: []message.CompanyID{}, Other: []message.CompanyID{}}
	d, err := h.backend.Decided(ctx)
	if err != nil {
		return m, err
	}
	short, cancel := context.WithTimeout(ctx, takeoverTime)
	defer cancel()
	a, err := h.backend.Call(short, node, message.New(message.TEST), rpc.StatusWait)
	there := err == nil && a.Status == message.Done && d.Master != nil && *d.Master == node
	var (
		mu sync.Mutex // guards m
		wg sync.WaitGroup
	)
	slots := make(chan struct{}, 4)
	for i := range d.Companies {
		c := &d.Companies[i]
		at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Node == node })
		if at < 0 {
			m.Other = append(m.Other, c.ID)
			continue
		}
		wg.Go(func() { // ends with short
			slots <- struct{}{}
			defer func() { <-slots }()
			leads := there && !c.Owners[at].Joining && h.Lead(short, c.ID, node) == nil
			mu.Lock()
			defer mu.Unlock()
			if leads {
				m.Leads = append(m.Leads, c.ID)
			} else {
				m.Later = append(m.Later, c.ID)
			}
		})
	}
	wg.Wait()
	slices.Sort(m.Leads)
	slices.Sort(m.Later)
	return m, ctx.Err()
}

// LeadFreely ends the choice of a master. Its companies keep their leaders until somebody or an election changes them.
func (h AdminClient) LeadFreely(ctx context.Context) error {
	nobody := message.New(message.MASTER)
	nobody.Size = 1
	if err := idempotency.Once(ctx, h.backend, message.MASTER, func(b Backend) error { return b.Commit(ctx, nobody) }); err != nil {
		return err
	}
	_, err := h.backend.Decided(ctx)
	return err
}
