//go:build long

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"dmalloc/message"
)

// Requests go to a frozen node, and their clients time out. Other clients then make newer changes through the live nodes. When the frozen
// node resumes, it must not execute the abandoned requests in its sockets, but must serve the clients that still wait. A seed picks the
// node, the kind of request and the timing of each round.
func TestAbandonedRequestsAreNotExecuted(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "3", "--memory", "64MiB")
	http3 := make([]string, 3)
	for _, n := range l.do("nodes").Nodes {
		http3[n.ID] = n.HTTP
	}
	// give sends an HTTP request with a timeout, as curl -m does, and reports whether a reply arrived.
	give := func(node int, after time.Duration, verb, path, body string) bool {
		ctx, cancel := context.WithTimeout(t.Context(), after)
		defer cancel()
		r, err := http.NewRequestWithContext(ctx, verb, "http://"+http3[node]+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		a, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(r)
		if err == nil {
			_ = a.Body.Close()
		}
		return err == nil
	}
	const kinds, rounds = 8, 16
	counter := l.alloc()
	for seed := range uint64(rounds) {
		rng := rand.New(rand.NewPCG(seed, 1))
		a, aside := l.alloc(), l.alloc()
		frozen := int(seed) % 3
		if rng.IntN(2) == 0 {
			frozen = l.leader(l.dial(0), a)
		}
		other := (frozen + 1 + rng.IntN(2)) % 3
		old, living := l.dial(frozen), l.dial(other)
		writes(t, old, a, "before") // it knows the leader
		patience := time.Duration(30+rng.IntN(120)) * time.Millisecond
		register := fmt.Sprintf(`{"addr":%d,"value":"%%s"}`, seed)
		l.must(fmt.Sprintf("pause %d", frozen))

		// Clients that are still waiting are served, exactly once.
		patient := make(chan string, 2)
		go func() {
			status, said := l.askWithin(time.Minute, "POST", http3[frozen], "/v1/memory/"+counter.String()+"/add?timeout=30s", `{"delta":1}`)
			patient <- fmt.Sprint(status, said["error"])
		}()
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := old.FetchAdd(ctx, counter, 1)
			patient <- fmt.Sprint(err)
		}()

		kind := int(seed) % kinds
		what, done := "", false
		short := func() context.Context { return within(t, patience) }
		switch kind {
		case 0:
			what = "a write over HTTP"
			done = give(frozen, patience, "PUT", "/v1/memory/"+a.String(), "late..")
		case 1:
			what = "a write of a Go client"
			_, err := old.Write(short(), []byte("late.."), a)
			done = err == nil
		case 2:
			what = "a register over HTTP"
			done = give(frozen, patience, "POST", "/write", fmt.Sprintf(register, "late"))
		case 3:
			what = "a register of a Go client"
			_, err := old.WriteRegister(short(), seed, []byte("late"))
			done = err == nil
		case 4, 5:
			what = "a free"
			if kind == 4 {
				done = give(frozen, patience, "DELETE", "/v1/allocations/"+a.String(), "")
			} else {
				done = old.Free(short(), a) == nil
			}
		case 6:
			what = "an addition"
			_, err := old.FetchAdd(short(), a+8, 100)
			done = err == nil
		case 7:
			what = "a compare and swap"
			_, _, err := old.CompareAndSwap(short(), a+8, 0, 100)
			done = err == nil
		}
		var check func()
		switch kind {
		case 0, 1:
			writes(t, living, a, "newer.")
			check = func() { reads(t, living, a, "newer.") }
		case 2, 3:
			if _, err := living.WriteRegister(within(t, 20*time.Second), seed, []byte("newer")); err != nil {
				t.Fatal(err)
			}
			check = func() {
				for _, c := range []int{frozen, other} {
					if r, err := l.dial(c).ReadRegister(within(t, 20*time.Second), seed); err != nil || string(r.Value) != "newer" {
						t.Errorf("seed %d: %s that was given up: the register is %q %v", seed, what, r.Value, err)
					}
				}
			}
		case 4, 5: // somebody else has the address by then
			if err := living.Free(within(t, 20*time.Second), a); err != nil && message.CodeOf(err) != message.AlreadyFree {
				t.Fatal(err)
			}
			again, err := living.Malloc(within(t, 20*time.Second), 4096)
			if err != nil {
				t.Fatal(err)
			}
			writes(t, living, again.Address, "newer.")
			check = func() { reads(t, living, again.Address, "newer.") }
		default:
			v, err := living.FetchAdd(within(t, 20*time.Second), a+8, 0)
			if err != nil {
				t.Fatal(err)
			}
			if _, swapped, err := living.CompareAndSwap(within(t, 20*time.Second), a+8, v, 0); err != nil || !swapped {
				t.Fatal(swapped, err)
			}
			check = func() {
				if v, err := living.FetchAdd(within(t, 20*time.Second), a+8, 0); err != nil || v != 0 {
					t.Errorf("seed %d: %s that was given up: the word is %d %v", seed, what, v, err)
				}
			}
		}
		l.must(fmt.Sprintf("resume %d", frozen))
		for i := range 4 { // when these are done, so is what came before them
			l.until("the node that went on writes", func() bool {
				status, _ := l.http(frozen, "PUT", "/v1/memory/"+aside.String(), fmt.Sprintf("aside%d", i))
				return status == 200
			})
		}
		for range 2 {
			if got := <-patient; got != "200 <nil>" && got != "<nil>" {
				t.Errorf("seed %d: who waited was answered %s", seed, got)
			}
		}
		if n, err := living.FetchAdd(within(t, 20*time.Second), counter, 0); err != nil || n != 2*(seed+1) {
			t.Errorf("seed %d: %d additions were done, and %d asked for, %v", seed, n, 2*(seed+1), err)
		}
		if check(); t.Failed() {
			t.Fatalf("seed %d: %s to node %d, given up after %v, was answered: %v", seed, what, frozen, patience, done)
		}
	}
}
