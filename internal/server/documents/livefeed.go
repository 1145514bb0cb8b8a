package documents

import (
	"context"
	"fmt"
	"time"

	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// answerLiveFeed answers a FEED about what is live.
func (s *Service) answerLiveFeed(r *owner.Replica, m *message.Message, reply service.Reply) {
	q := &liveRequest{m: m, reply: reply, do: (*liveCompany).tell}
	s.company(r).serve(q)
}

// tell does FEED: it answers at the next change, or after a while that there was none.
func (c *liveCompany) tell(q *liveRequest) bool {
	s, f := c.s, c.feed
	answer := func(rows []byte, next uint64, lost bool) bool {
		a := q.m.Answer(message.Done, "")
		a.Data, a.Value, a.Epoch = rows, next, s.host.Directory().Epoch
		if lost {
			a.Length = 1
		}
		c.answer(q, a)
		return true
	}
	if rows, first, ok := f.first(q.m.Value); ok {
		return answer(rows, first, true)
	}
	if q.m.Value == 0 {
		return answer(nil, c.set.Clock(), false)
	}
	rows, next, lost, more := f.since(q.m.Value, nil)
	if lost || len(rows) > 0 || q.m.Size == 0 {
		return answer(rows, next, lost)
	}
	refuse := func(code message.Code, why string) bool {
		c.later(func() { q.reply(q.m.Answer(code, why)) })
		return true
	}
	select {
	case s.feeds.slots <- struct{}{}:
	default:
		return refuse(message.Busy, fmt.Sprintf("node %s has %d open questions for changes, as many as it can", s.host.ID(), feedSlots))
	}
	wait := min(time.Duration(min(q.m.Size, 1<<20))*time.Millisecond, feedMost)
	started := s.host.Go(func() {
		defer func() { <-s.feeds.slots }()
		ctx, cancel := context.WithTimeout(s.host.Context(), wait)
		defer cancel()
		select {
		case <-more:
		case <-ctx.Done():
		}
		last := *q.m
		last.Size = 0
		c.serve(&liveRequest{m: &last, reply: q.reply, do: q.do})
	})
	if !started {
		<-s.feeds.slots
		return refuse(message.Unavailable, "the node is stopping")
	}
	return true
}

// refresh does REFRESH: which documents have other versions, with what they are, as many as fit.
func (c *liveCompany) refresh(q *liveRequest) bool {
	a := q.m.Answer(message.Done, "")
	room := int(min(q.m.Size, message.MaxData))
	for i := range q.items {
		x, row := &q.items[i], message.RefreshRow{Item: uint64(i)}
		if row.Alone = !c.load(x.Key); !row.Alone {
			row.Version, row.Value, _ = c.set.Get(x.Key)
		}
		if room == 0 {
			row.Value = nil
		}
		if row.Alone || row.Version != x.Value {
			with := message.AppendRefreshRow(a.Data, &row)
			if i > 0 && (len(with) > message.MaxData || room > 0 && len(with) > room) {
				break
			}
			a.Data = with
		}
		a.Value++
	}
	if !c.r.Holds() {
		c.later(func() { c.confirm(q) })
		return true
	}
	a.Index, a.Length, a.Token = c.set.Clock(), c.set.Clock(), 1
	c.answer(q, a)
	return true
}
