package pagers

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"dmalloc/internal/core/documents/paging"
	"dmalloc/message"
)

// submitDelete starts a write to a document, and returns the channel for its first reply.
func (r *rig) submitDelete(document, account, parent string) <-chan *paging.Reply {
	q, reply := deletion(0), make(chan *paging.Reply, 1)
	q.Document, q.Account, q.Parent = document, account, parent
	r.Go(func() { reply <- r.ask(message.PagerWrite, q) })
	return reply
}

func (r *rig) fillQueue(account string, jobs int) (refused int) {
	var replies []<-chan *paging.Reply
	for i := range jobs {
		replies = append(replies, r.submitDelete(fmt.Sprint(account, i), account, ""))
	}
	synctest.Wait()
	for _, reply := range replies {
		if len(reply) > 0 && (<-reply).Code == message.Busy {
			refused++
		}
	}
	return refused
}

func TestOneTokenCannotFillTheQueue(t *testing.T) {
	simulate(t, func(r *rig) {
		for _, c := range []struct {
			account       string
			jobs, refused int
		}{{"a", MaxJobs + 5, 5}, {"b", MaxJobs/8 + 3, 3}, {"c", MaxJobs / 8, 0}, {"d", 1, 1}} {
			if got := r.fillQueue(c.account, c.jobs); got != c.refused {
				r.Errorf("%d of %d jobs of token %s were refused, want %d", got, c.jobs, c.account, c.refused)
			}
		}
	})
}

// PAGERS6, with all places taken and a full queue.
func TestNestedCallsAreBounded(t *testing.T) {
	simulate(t, func(r *rig) {
		r.fillQueue("a", MaxJobs)
		calls, _ := r.poll()
		for depth := 1; depth < paging.MaxDepth; depth++ {
			for i, c := range calls {
				for _, branch := range []string{"x", "y"} { // only one of them gets the call's place
					r.submitDelete(fmt.Sprint(depth, branch, i), "", c.Handle)
				}
			}
			synctest.Wait()
			if calls, _ = r.poll(); len(calls) != paging.MaxCalls {
				r.Fatalf("%d calls at depth %d, want %d", len(calls), depth, paging.MaxCalls)
			}
		}
		if reply := <-r.submitDelete("last", "", calls[0].Handle); reply.Code != message.PagerUnavailable || !strings.Contains(reply.Text, "the limit") {
			r.Errorf("one level too deep: %+v", reply)
		}
		r.ask(message.PagerAnswer, paging.Request{Handle: calls[0].Handle})
		if next, all := r.poll(); len(next) != 1 || !strings.HasPrefix(next[0].Document, fmt.Sprint(paging.MaxDepth-1)) {
			r.Errorf("the place that was returned went to %q, not to the lender's other request", all)
		}
	})
}

func TestNestedRequestsAreHeldSeparately(t *testing.T) {
	s := &server{nested: make(chan struct{}, 1)} // the steps have no places
	plain, nested := paging.Encode(&paging.Request{}), paging.Encode(&paging.Request{Parent: "x"})
	if s.admit(message.PagerRead, plain) != nil || s.admit(message.PagerRead, nested) == nil || s.admit(message.PagerRead, nested) != nil {
		t.Error("want exactly one place, for the nested request")
	}
}
