package integration_test

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// These tests have requests whose basis predates a restore or a recovery. Each must go on if and only if it began later.

const incrementA = "POST /v1/tables/t/a/increment?timeout=30s"

// repeat sends the first attempt again without updating its age, as a proxy does.
func (q *keyedRequest) repeat(node int) *httptest.ResponseRecorder {
	return q.c.Send(node, q.text, append(q.headers, "Idempotency-Age: 0")...)
}

// advice returns what a response that has just arrived allows the sender to do: "outdated" to start again with a new key, a basis
// to continue with, or "".
func (q *keyedRequest) advice(w *httptest.ResponseRecorder) string {
	value, maxAge, conditional := strings.Cut(w.Header().Get(basisHeader), "; max-age=")
	if !conditional && value != "outdated" {
		return ""
	}
	if conditional && strings.HasPrefix(value, "outdated") {
		q.c.t.Errorf("the conditional advice %q must not look like the unconditional one", w.Header().Get(basisHeader))
	}
	if conditional && time.Since(q.first) >= ok(time.ParseDuration(maxAge+"s"))(q.c.t) {
		return ""
	}
	if value == "restored" {
		return "outdated"
	}
	return value
}

// follow follows the advice in w, if there is any, at a node. It returns the last response.
func (q *keyedRequest) follow(w *httptest.ResponseRecorder, node int) *httptest.ResponseRecorder {
	advice := q.advice(w)
	if advice == "" {
		return w
	}

	if advice == "outdated" {
		advice = "none"
		q.first = time.Time{}
		q.setHeader("Idempotency-Key", rand.Text())
	}
	q.setHeader(basisHeader, advice)
	return q.follow(q.send(node), node)
}

func (q *keyedRequest) setHeader(name, value string) {
	i := slices.IndexFunc(q.headers, func(h string) bool { return strings.HasPrefix(h, name+":") })
	q.headers[i] = name + ": " + value
}

// expectOnce checks the outcome of an increment of a, and that it was applied once.
func (c basisCluster) expectOnce(w *httptest.ResponseRecorder, wantStatus int) {
	c.t.Helper()
	tooOld := fixture.Outcome(w) == "409 too_old"
	if w.Code != wantStatus || (w.Code == http.StatusConflict && !tooOld) {
		c.t.Errorf("the increment returned %s with the basis %q, want status %d", w.Body, w.Header().Get(basisHeader), wantStatus)
	}
	if got := string(ok(c.admin.TableGet(c.t.Context(), "t", "a"))(c.t).Value); got != "1" {
		c.t.Errorf("the counter is %s, want 1", got)
	}
}

// lag keeps a node from learning anything while f runs. It needs a moment to catch up afterward.
func (c basisCluster) lag(node message.NodeID, f func()) {
	c.Isolate(node, true)
	f()
	c.Isolate(node, false)
}

func (c basisCluster) restartAll() {
	c.Kill(0, 1, 2)
	for id := range message.NodeID(3) {
		c.Restart(id)
	}
}

// afterRestore has the states in which node 2 may be when it gets a request just after a restore.
var afterRestore = map[string]func(c basisCluster){
	"current": basisCluster.restore,
	"lagging": func(c basisCluster) { c.lag(2, c.restore) },
	"down during the restore": func(c basisCluster) {
		c.Kill(2)
		c.restore()
		c.Restart(2)
	},
	"restarted with the whole cluster": func(c basisCluster) {
		c.restore()
		c.restartAll()
	},
}

func TestNewRequestAfterARestore(t *testing.T) {
	slow.Thorough(t)
	for state, restore := range afterRestore {
		t.Run(state, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := startBasisCluster(t, 3)
				q := c.keyed(c.basis(), incrementA)
				c.delayLinks(time.Millisecond) // so that time passes
				restore(c)
				time.Sleep(10 * time.Millisecond)
				c.expectOnce(q.follow(q.send(2), 2), http.StatusOK)
			})
		})
	}
}

func TestProxyRepeatsAnAttemptAfterARestore(t *testing.T) {
	slow.Thorough(t)
	for state, restore := range afterRestore {
		t.Run(state, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := startBasisCluster(t, 3)
				q := c.keyed(c.basis(), incrementA)
				q.send(0)
				restore(c)
				c.expectOnce(q.follow(q.repeat(2), 2), http.StatusConflict)
			})
		})
	}
}

// An attempt that is not the first recovers too, if the first one began after the restore.
func TestRetryThatBeganAfterARestore(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startBasisCluster(t, 3)
		q := c.keyed(c.basis(), incrementA)
		c.restore()
		time.Sleep(time.Second)
		q.send(0)
		time.Sleep(time.Minute)
		c.expectOnce(q.follow(q.send(1), 1), http.StatusOK)
	})
}

// The node has accepted the basis, and only then the heap is restored.
func TestRestoreDuringARequestWithABasis(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startBasisCluster(t, 3)
		ok(c.admin.LeadAll(t.Context(), 0))(t)

		// The change has not been sent yet, but for all that the node knows, another attempt was applied.
		q := c.keyed(c.basis(), incrementA)
		var once sync.Once
		c.Heap().SetTrace(func(e client.Event) {
			if m := e.Message; m != nil && m.Op == message.CHANGE && m.Attempt.Key != 0 {
				once.Do(c.restore)
			}
		})
		w := q.send(0)
		c.Heap().SetTrace(nil)
		if got := fixture.Outcome(w); got != "409 too_old" || q.advice(w) != "" {
			t.Errorf("an unsent change returned %s with the advice %q, want too_old without any", got, q.advice(w))
		}

		// The change has been applied, and the snapshot has it, but its reply has not reached the node.
		ok(c.admin.LeadAll(t.Context(), 0))(t)
		basis := c.basis()
		c.keyed(basis, "PUT /v1/tables/t/a 0").send(2) // node 2 learns who leads
		var mover sync.WaitGroup
		c.Nodes[0].SetFaults(faults.View{Links: map[message.NodeID]faults.Link{2: {Cut: true}}})
		mover.Go(func() {
			c.Wait("the increment", func() bool {
				row, _ := c.admin.TableGet(t.Context(), "t", "a")
				return string(row.Value) == "1"
			})
			c.lag(2, c.restore)
		})
		q = c.keyed(basis, incrementA)
		w = q.follow(q.send(2), 2)
		mover.Wait()
		c.expectOnce(w, http.StatusConflict)
	})
}

// startRecoveryCluster returns a cluster in which nodes 2, 3 and 4 own company 3, and the table t is in the given company. Node 6
// has no replica of the directory, which therefore keeps its majority without nodes 3, 4 and 6.
func startRecoveryCluster(t *testing.T, company message.CompanyID) basisCluster {
	c := startBasisCluster(t, 7, testcluster.Companies(5), testcluster.ReplaceAfter(time.Hour))
	c.moveTo(company)
	time.Sleep(time.Second)
	return c
}

// recover recovers company 3 from node 2, after nodes 3 and 4 were killed.
func (c basisCluster) recover() {
	c.Wait("the recovery", func() bool {
		ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
		defer cancel()
		if _, err := c.admin.Recover(ctx, 3, true); err != nil { // with an isolated node, it may fail after its commit
			c.t.Logf("Recover: %v", err)
		}
		d, err := c.admin.Decided(c.t.Context())
		return err == nil && d.Generations() > 0
	})
}

// A recovery may lose the stored reply, although the change has moved to another company with its key.
func TestRetryWithABasisAfterARecovery(t *testing.T) {
	slow.Thorough(t)
	attempts := map[string]func(*keyedRequest, int) *httptest.ResponseRecorder{
		"retry": (*keyedRequest).send,
		"proxy": (*keyedRequest).repeat,
	}
	for name, attempt := range attempts {
		for _, state := range []string{"current", "lagging"} {
			t.Run(name+"/"+state, func(t *testing.T) {
				testcluster.Run(t, func(t *testing.T) {
					c := startRecoveryCluster(t, 3)
					q := c.keyed(c.basis(), incrementA)
					c.Kill(2)
					q.send(0)
					c.moveTo(1)
					c.Kill(3, 4)
					c.Restart(2)
					if state == "lagging" {
						c.lag(6, c.recover)
					} else {
						c.recover()
					}
					c.expectOnce(q.follow(attempt(q, 6), 6), http.StatusConflict)
				})
			})
		}
	}
}

// A node that has missed a recovery still applies a request with an older basis. So the request must not get a new key, although it
// began after the recovery.
func TestRequestAfterARecoveryAtALaggingNode(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 1)
		q := c.keyed(c.basis(), incrementA)
		c.Kill(3, 4)
		c.lag(6, c.recover)
		if w := q.send(6); w.Code != http.StatusOK {
			t.Fatalf("the lagging node returned %s, want success", w.Body)
		}
		c.expectOnce(q.follow(q.send(0), 0), http.StatusOK)
	})
}
