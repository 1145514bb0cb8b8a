package pagers

import (
	"context"
	"slices"
	"strings"

	"dmalloc/client/documents"
	"dmalloc/client/locks"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A standby makes itself visible by holding a lock of its own, whose name is that of the pager's lock, standbyInfix and a random
// ID. Like any lock, it outlasts a failover and expires after a crash. It grants nothing.
const standbyInfix = "/standby/"

// Instances are the running instances of a namespace's pager, by the names of Config.Holder.
type Instances struct {
	Active   string   // "" if there is none
	Standbys []string // sorted
}

// PagerInstances returns the instances of all custom pagers, by namespace. One that has crashed is listed until its TTL has passed.
func (pc PagerClient) PagerInstances(ctx context.Context) (map[string]Instances, error) {
	all := map[string]Instances{}
	prefix := message.PagerLock("")
	// The locks are listed by name, so those of the pagers are adjacent.
	for from := prefix; strings.HasPrefix(from, prefix); {
		page, next, err := pc.locks.Locks(ctx, from, 100)
		if err != nil {
			return nil, err
		}

		for _, l := range page {
			name, ok := strings.CutPrefix(l.Name, prefix)
			if !ok {
				break
			}
			namespace, _, standby := strings.Cut(name, standbyInfix)
			x := all[namespace]
			if standby {
				at, _ := slices.BinarySearch(x.Standbys, l.Holder)
				x.Standbys = slices.Insert(x.Standbys, at, l.Holder)
			} else {
				x.Active = l.Holder
			}
			all[namespace] = x
		}
		from = next
	}
	return all, nil
}

// announceStandby lists this instance as a standby until ctx ends. A failure affects only the listing.
func (p *Pager) announceStandby(ctx context.Context) {
	name := message.PagerLock(p.namespace) + standbyInfix + documents.NewDocumentID() // any random ID will do

	// Hold the lock, and acquire it again if it is lost.
	for {
		options := locks.Options{TTL: p.cfg.TTL, Holder: p.cfg.Holder, Wait: locks.NoWait}
		lock, err := locks.Hold(ctx, p.client.locks, name, options)
		if err == nil {
			select {
			case <-ctx.Done():
			case <-lock.Context().Done():
			}
			_ = lock.Unlock(lock.Context()) // Unlock gets some time even with an ended context; on failure, the lock expires
		}
		if !wait.Sleep(ctx, p.cfg.TTL/3) {
			return
		}
	}
}
