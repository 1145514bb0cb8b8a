package snapshots

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"dmalloc/internal/core/image"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

const checkTime = 30 * time.Minute // for reading all that a node has of a snapshot

// answerCheck answers CHECK.
func (a *Service) answerCheck(m *message.Message, reply service.Reply) {
	service.Query(a.host, m, reply, checkTime, func(ctx context.Context) (any, error) { return a.check(ctx, string(m.Data)) })
}

// check reads all that is here of a snapshot. What is damaged comes from the nodes that have it whole.
func (a *Service) check(ctx context.Context, id string) (c message.Checked, err error) {
	c.Node = a.host.ID()
	if a.empty() {
		return c, nil
	}
	s, err := a.store()
	if message.CodeOf(err) == message.Corrupt {
		c.Anew = true
		return c, a.renew(ctx, err)
	}
	if err != nil {
		return c, err
	}
	others := a.remote(ctx, a.host.Directory(), 0)
	c.Pieces, err = s.Check(ctx, snapLabel+id, func(name image.Name) error {
		p, err := others.Get([]image.Name{name})
		if code := message.CodeOf(err); code == message.Missing || code == message.Corrupt {
			c.Lost++
			return nil
		}
		if err == nil {
			err = s.Mend(name, p[0])
		}
		if err == nil {
			c.Mended++
		}
		return err
	})
	if message.CodeOf(err) == message.Corrupt { // not pieces are damaged, but the lists of them
		c.Anew = true
		return c, a.renew(ctx, err)
	}
	return c, err
}

// renew gives up what is here, because its lists are damaged, and has it fetched anew, if others have all of it.
func (a *Service) renew(ctx context.Context, why error) error {
	all, err := a.host.Heap().KeptElsewhere(ctx, a.host.ID())
	if err != nil {
		return err
	}
	for _, k := range all {
		if k.Copies < 1 {
			return message.Errorf(message.Corrupt, "node %s cannot mend its snapshots, and other nodes do not have all of %.8s to give it; revive the nodes that are down, or give it up with `snap rm %.8s`: %v", a.host.ID(), k.ID, k.ID, why)
		}
	}
	a.mu.Lock()
	if a.files != nil {
		err = a.files.Clear()
	} else {
		err = os.RemoveAll(filepath.Join(a.host.Dir(), albumDir))
	}
	a.mu.Unlock()
	if err != nil {
		return fmt.Errorf("give up damaged snapshots: %w", err)
	}
	a.host.Log().Warn("the snapshots of this node were damaged; it fetches them from others", "error", why)
	a.look()
	return nil
}
