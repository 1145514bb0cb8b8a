package documents

import (
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// A bit may flip in a cached document (DOCUMENTS6). A clean document is then loaded from the replica again. A dirty one has no other
// copy, so its changes are lost, as if the leader had crashed. Watchers and offline copies learn of such a loss only from the leader
// of a later term. The cache therefore withdraws its replica, which ends this node's term. All methods here require c.mu.

// verify checks the cached documents that q refers to. It returns false if that has discarded the cache.
func (c *cache) verify(q *request) bool {
	return c.guard(func() {
		for i := range q.items {
			if evicted := c.set.Verify(q.items[i].Key); evicted {
				c.s.host.Log().Error(integrity.DamagedCopy, "copy", "a live document", "company", c.r.ID, "action", "loaded it again")
			}
		}
	})
}

// guard calls f, which uses c.set. If f meets a damaged dirty document, guard discards the cache and returns false.
func (c *cache) guard(f func()) bool {
	damage := func() (err error) {
		defer integrity.Catch(&err)
		f()
		return nil
	}()
	if damage != nil {
		c.r.Withdraw(message.FoundByRead, damage)
		c.reset()
	}
	return damage == nil
}

// refuseAsDamaged answers a request to the cache of a withdrawn replica.
func (c *cache) refuseAsDamaged(q *request) {
	c.afterUnlock(func() {
		q.reply(q.m.Answer(message.Retry, "this node has found damage in its memory; nothing was changed; try again"))
	})
}
