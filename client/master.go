package client

import (
	"context"
	"slices"
	"sync"
	"time"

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
func (h *Heap) LeadAll(ctx context.Context, node message.NodeID) (Mastery, error) {
	return decideOnce(ctx, h, message.MASTER, func(h *Heap) (Mastery, error) {
		choice := message.New(message.MASTER)
		choice.Value = uint64(node)
		if err := h.directly(ctx, choice); err != nil {
			return Mastery{Node: node}, err
		}
		return h.takeOver(ctx, node)
	}, func(h *Heap, _ []byte) (Mastery, error) { return h.takeOver(ctx, node) })
}

// takeOver transfers to a node the leadership of its companies, if it is still the master.
func (h *Heap) takeOver(ctx context.Context, node message.NodeID) (Mastery, error) {
	m := Mastery{Node: node, Leads: []message.CompanyID{}, Later: []message.CompanyID{}, Other: []message.CompanyID{}}
	d, err := h.decided(ctx)
	if err != nil {
		return m, err
	}
	short, cancel := context.WithTimeout(ctx, takeoverTime)
	defer cancel()
	a, err := h.call(short, node, message.New(message.TEST), statusWait)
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
func (h *Heap) LeadFreely(ctx context.Context) error {
	nobody := message.New(message.MASTER)
	nobody.Size = 1
	if err := changeOnce(ctx, h, message.MASTER, func(h *Heap) error { return h.directly(ctx, nobody) }); err != nil {
		return err
	}
	_, err := h.decided(ctx)
	return err
}
