package pagers

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/message"
)

// rig is a broker on a simulated clock, and a cluster in which every document is cached and never changes.
// internal/integration tests the broker with a real one.
type rig struct {
	*testing.T
	*broker
	goroutines sync.WaitGroup
	cursor     string
	swaps      atomic.Int64
	misses     atomic.Int64  // reads that find nothing
	holder     atomic.Uint64 // the token that holds the pager's lock
}

const token = 7

var empty = (&document.Stored{}).Append(nil)

func (*rig) Table(name string) *message.Table {
	return &message.Table{Name: name, Pager: &message.Pager{Kind: message.PagerCustom}}
}
func (*rig) RefreshTables(context.Context) error { return nil }
func (r *rig) Holder(context.Context, string) (uint64, string, error) {
	return r.holder.Load(), "host:1", nil
}
func (r *rig) Open(string, string, message.ClientID) (cachedDocument, error) { return r, nil }
func (r *rig) Go(f func()) bool                                              { r.goroutines.Go(f); return true }
func (r *rig) Read(context.Context) (paging.Cached, error) {
	if r.misses.Add(-1) >= 0 {
		return paging.Cached{}, nil
	}
	return paging.Cached{Data: empty, Rev: 1}, nil
}
func (*rig) Check(paging.Cached, paging.Kind, uint64) error { return nil }
func (*rig) Abandon(context.Context) (uint64, bool, error)  { return 0, false, nil }
func (*rig) RecordRefusal(_ context.Context, why paging.Refusal) (paging.Refusal, error) {
	return why, nil
}
func (*rig) RecordedRefusal(context.Context) (paging.Refusal, bool, error) {
	return paging.Refusal{}, false, nil
}
func (r *rig) Swap(context.Context, paging.Cached, []byte) (uint64, bool, error) {
	return uint64(r.swaps.Add(1)), true, nil
}

// simulate also checks that the broker forgets everything once its clients and the pager have gone.
func simulate(t *testing.T, f func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t}
		r.broker = newBroker(t.Context(), r)
		defer r.goroutines.Wait()
		defer r.stop()
		r.holder.Store(token)
		f(r)
		r.holder.Store(0)
		time.Sleep(5 * idleTimeout)
		r.mu.Lock()
		defer r.mu.Unlock()
		if len(r.namespaces) > 0 {
			t.Error("an idle namespace is still in memory")
		}
	})
}

func (r *rig) ask(step uint64, q paging.Request) *paging.Reply {
	q.Namespace, q.Token = "ns", r.holder.Load()
	return r.serve(step, paging.Encode(&q))
}

// poll returns the new calls, and a description of them.
func (r *rig) poll() ([]paging.Call, string) {
	synctest.Wait()
	reply := r.ask(message.PagerPoll, paging.Request{Cursor: r.cursor})
	r.cursor = reply.Cursor
	var all []string
	for _, c := range reply.Calls {
		all = append(all, fmt.Sprint(c.Kind, " ", c.Document))
	}
	return reply.Calls, strings.Join(all, ", ")
}

// answer expects the new calls, and gives all of them one verdict.
func (r *rig) answer(want string, v paging.Verdict) {
	r.Helper()
	calls, got := r.poll()
	if got != want {
		r.Fatalf("the calls are %q, want %q", got, want)
	}
	for _, c := range calls {
		for range 2 { // as after a lost reply
			if err := r.ask(message.PagerAnswer, paging.Request{Handle: c.Handle, Verdict: v, Body: empty}).Err(); err != nil {
				r.Fatal(err)
			}
		}
	}
	synctest.Wait()
}

func deletion(n int) paging.Request {
	return paging.Request{Document: "a", Kind: paging.Delete, ID: message.ClientID{1, byte(n), byte(n >> 8)}}
}

func TestCallsTimeOut(t *testing.T) {
	simulate(t, func(r *rig) {
		q, begin := deletion(0), time.Now()
		reply := r.ask(message.PagerWrite, q)
		calls, _ := r.poll()
		for q.Continue = true; reply.Pending; {
			reply = r.ask(message.PagerWrite, q)
		}
		if reply.Code != message.Timeout || !strings.Contains(reply.Text, `namespace ns (instance "host:1")`) || !strings.Contains(reply.Text, "unknown") || time.Since(begin) != paging.CallTimeout {
			r.Errorf("after %v: %v", time.Since(begin), reply.Err())
		}
		if late := r.ask(message.PagerAnswer, paging.Request{Handle: calls[0].Handle}); late.Code != message.TooOld || r.swaps.Load() != 0 {
			r.Errorf("a late answer got %v, and %d swaps", late.Err(), r.swaps.Load())
		}
		r.ask(message.PagerWrite, deletion(0))
		if again, _ := r.poll(); len(again) != 1 || again[0].ID != calls[0].ID {
			r.Errorf("the retry made the calls %+v", again)
		}
	})
}

func TestLostRepliesCauseNoCall(t *testing.T) {
	simulate(t, func(r *rig) {
		r.ask(message.PagerWrite, deletion(0))
		r.poll()
		r.answer("", paging.Accept)
		r.cursor = ""
		r.answer("delete a", paging.Accept)
		for range 2 {
			if reply := r.ask(message.PagerWrite, deletion(0)); reply.Pending || reply.Rev != 1 {
				r.Errorf("%+v", reply)
			}
		}
		r.answer("", paging.Accept)
	})
}

func TestJobsAreBounded(t *testing.T) {
	for size, limit := range map[int]int{0: MaxJobs, 1 << 20: MaxJobBytes >> 20} {
		simulate(t, func(r *rig) {
			var busy atomic.Int64
			for i := range limit + 3 {
				r.Go(func() {
					q := deletion(i)
					if q.Body = make([]byte, size); r.ask(message.PagerWrite, q).Code == message.Busy {
						busy.Add(1)
					}
				})
			}
			if time.Sleep(abandonedAfter + time.Second); busy.Load() != 3 {
				r.Errorf("%d writes were refused, want 3", busy.Load())
			}
			r.answer("delete a", paging.Accept) // PAGERS1
			r.answer("", paging.Accept)         // the others' clients have given up
		})
	}
}

func TestWatchesAreBounded(t *testing.T) {
	simulate(t, func(r *rig) {
		ids := make([]string, 512)
		for i := range ids {
			ids[i] = fmt.Sprint(i)
		}
		for n := range uint64(MaxWatches/len(ids) + 1) {
			reply := r.ask(message.PagerWatch, paging.Request{Session: n + 1, Seq: 1, Add: ids})
			if (reply.Code == message.Busy) != (int(n)*len(ids) >= MaxWatches) {
				r.Fatalf("session %d: %v", n, reply.Err())
			}
		}
		for i := range paging.MaxCalls { // writes get their share, although the pager answers no Watch call
			q := deletion(i)
			q.Document = fmt.Sprint("w", i)
			r.Go(func() { r.ask(message.PagerWrite, q) })
		}
		if calls, all := r.poll(); len(calls) != paging.MaxCalls || strings.Count(all, "delete") != reserved {
			r.Error(all)
		}
	})
}

func TestSessions(t *testing.T) {
	simulate(t, func(r *rig) {
		update := func(q paging.Request, want string) {
			r.Helper()
			if q.Session = 1; fmt.Sprint(r.ask(message.PagerWatch, q).Fresh) != want {
				r.Fatalf("request %d did not get %s", q.Seq, want)
			}
		}
		a := []string{"a"}
		update(paging.Request{Seq: 2, Add: a}, "map[]")
		update(paging.Request{Seq: 1, Remove: a}, "map[]") // it was overtaken
		r.answer("watch a", paging.Fail)
		update(paging.Request{Seq: 3}, "map[a:false]")
		r.answer("", paging.Accept)
		time.Sleep(callBackoff.First + 2*tickInterval)
		r.answer("watch a", paging.Accept)
		update(paging.Request{Seq: 4, Ack: a}, "map[a:true]") // it acknowledges only the failure
		update(paging.Request{Seq: 4, Ack: a}, "map[a:true]")
		update(paging.Request{Seq: 5, Ack: a}, "map[]")
		r.answer("", paging.Accept)
		time.Sleep(sessionTimeout + 2*tickInterval)          // the client has crashed
		time.Sleep(paging.CallTimeout + 2*callBackoff.First) // and the pager has missed the first call
		r.answer("unwatch a", paging.Accept)
	})
}

// The document is evicted just after it was loaded for a write, which must not take it for missing.
func TestWriteLoadsAgainAfterAnEviction(t *testing.T) {
	simulate(t, func(r *rig) {
		r.misses.Store(4)
		r.ask(message.PagerWrite, deletion(0))
		r.answer("read a", paging.Store)
		r.answer("read a", paging.Store)
		r.answer("delete a", paging.Accept)
	})
}

func TestSessionsAreBounded(t *testing.T) {
	simulate(t, func(r *rig) {
		for n := uint64(1); n <= maxSessions+1; n++ {
			if reply := r.ask(message.PagerWatch, paging.Request{Session: n, Seq: 1}); (reply.Code == message.Busy) != (n > maxSessions) {
				r.Fatalf("session %d: %v", n, reply.Err())
			}
		}
	})
}

// The pager crashes while the namespace is idle. The next request arrives after the lock has expired, but before the standby has it.
func TestRequestsWaitForTheStandby(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 10 * time.Second, 3 * idleTimeout} {
		simulate(t, func(r *rig) {
			r.poll()
			time.Sleep(ttl)
			r.holder.Store(0)
			replies := make(chan *paging.Reply, 1)
			r.Go(func() { replies <- r.ask(message.PagerWrite, deletion(0)) })
			time.Sleep(tickInterval)
			r.holder.Store(token + 1)
			r.answer("delete a", paging.Accept)
			if reply := <-replies; reply.Err() != nil || reply.Rev != 1 {
				r.Errorf("with a TTL of %v: %+v", ttl, reply)
			}
		})
	}
}

func TestAnswerWithTheIDInsteadOfTheHandle(t *testing.T) {
	simulate(t, func(r *rig) {
		r.ask(message.PagerWrite, deletion(0))
		calls, _ := r.poll()
		if reply := r.ask(message.PagerAnswer, paging.Request{Handle: calls[0].ID}); reply.Code != message.InvalidArgument || !strings.Contains(reply.Text, calls[0].Handle) {
			r.Error(reply.Err())
		}
		r.cursor = ""
		r.answer("delete a", paging.Accept)
	})
}

// A caller would retry any other code forever.
func TestAcceptedWriteStaysTooOld(t *testing.T) {
	w := writeTask{n: &namespace{name: "a"}, accepted: true}
	if err := w.explain(message.Errorf(message.TooOld, "the reply is gone")); message.CodeOf(err) != message.TooOld {
		t.Errorf("%v has the code %s", err, message.CodeOf(err))
	}
}
