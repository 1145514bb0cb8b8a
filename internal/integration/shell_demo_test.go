package integration_test

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// demoShell is a shell with JSON output that stays open while a test types one command after another.
type demoShell struct {
	*shellLauncher
	t     *testing.T
	lines chan string
	ready chan struct{} // receives a value when the shell asks for its next line
	ended chan struct{}
	out   shellBuffer
	said  shellBuffer
}

// demoReply has the fields of the commands that these tests use.
type demoReply struct {
	OK    bool
	Error struct{ Code, Message string }

	Address message.Addr
	Data    []byte
	Events  []struct{ Kind, Text string }

	Running                          bool
	Restored                         any // true or false for `demo`, and an ID for `snap`
	Prefix                           string
	Blocks                           json.RawMessage // a number for `demo`, and a list for `m`
	Writes, Reads, Frees             int
	Allocations                      int
	Checked, Intact, Lost, Disturbed int
	LongestMS                        int `json:"longest_ms"`
	Losses                           []string
}

// openDemoShell opens a shell. wrap, if not nil, returns the client that the demo gets.
func openDemoShell(t *testing.T, l *shellLauncher, wrap func(*client.Heap) api.Heap) *demoShell {
	s := &demoShell{shellLauncher: l, t: t, lines: make(chan string), ready: make(chan struct{}), ended: make(chan struct{})}
	o := l.options()
	o.Output = "json"
	o.Out = &s.out
	o.Err = &s.said
	o.In = shellReader(func(p []byte) (int, error) {
		s.ready <- struct{}{}
		line, ok := <-s.lines
		if !ok {
			return 0, io.EOF
		}
		return copy(p, line+"\n"), nil
	})
	o.Dialer = func(context.Context, message.NodeID) (api.Heap, func(), error) {
		conn := l.Dial(l.conn.Home())
		if wrap != nil {
			return wrap(conn.Heap), func() {}, nil
		}
		return conn.Heap, func() {}, nil
	}

	go func() {
		defer close(s.ended)
		repl.Run(context.WithoutCancel(t.Context()), o)
	}()
	<-s.ready
	t.Cleanup(s.leave)
	return s
}

// leave ends the shell's input, and waits until it has exited.
func (s *demoShell) leave() {
	select {
	case <-s.ended:
	default:
		close(s.lines)
		<-s.ended
	}
}

// try runs a command that may fail.
func (s *demoShell) try(line string) (r demoReply) {
	s.t.Helper()
	s.lines <- line
	<-s.ready
	out := s.out.take()
	shellCheckJSON(s.t, line, out)
	check(s.t, json.Unmarshal([]byte(out), &r))
	return r
}

// must runs commands that must succeed, and returns the last reply.
func (s *demoShell) must(lines ...string) (r demoReply) {
	s.t.Helper()
	for _, line := range lines {
		if r = s.try(line); !r.OK {
			s.t.Fatalf("`%s` failed, want success: %+v", line, r)
		}
	}
	return r
}

// refused runs a command that must fail with a code, and a message that contains text.
func (s *demoShell) refused(line, code, text string) demoReply {
	s.t.Helper()
	r := s.try(line)
	if r.OK || r.Error.Code != code || !strings.Contains(r.Error.Message, text) {
		s.t.Fatalf("`%s` returned %+v, want the error %s with %q", line, r, code, text)
	}
	return r
}

func (s *demoShell) table() []message.Allocation {
	s.t.Helper()
	return testcluster.Must[[]message.Allocation](s.t)(s.conn.Table(s.t.Context(), 0, 1000))
}

// stopClean stops the demo, and checks that it found no loss and left only the user's blocks.
func (s *demoShell) stopClean(users ...message.Addr) demoReply {
	s.t.Helper()
	r := s.must("demo stop")
	if r.Running || r.Lost != 0 || r.Intact != r.Checked {
		s.t.Errorf("`demo stop` returned %+v, want every block intact", r)
	}
	s.expectBlocks(users...)
	return r
}

func (s *demoShell) expectBlocks(want ...message.Addr) {
	s.t.Helper()
	var got []message.Addr
	for _, a := range s.table() {
		got = append(got, a.Address)
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		s.t.Errorf("the heap has the blocks %v, want %v", got, want)
	}
}

func (s *demoShell) expectText(where, want string) {
	s.t.Helper()
	if got := s.must("r " + where).Data; !strings.HasPrefix(string(got), want) {
		s.t.Errorf("%s holds %q, want it to begin with %q", where, got, want)
	}
}

func demoTest(t *testing.T, nodes, companies int, test func(*testing.T, *shellLauncher)) {
	t.Helper()
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) { test(t, newShellLauncher(t, nodes, testcluster.Companies(companies))) })
}

func TestDemoBuildsAFragmentedHeap(t *testing.T) {
	demoTest(t, 1, 3, func(t *testing.T, l *shellLauncher) {
		s := openDemoShell(t, l, nil)
		s.refused("demo stop", "invalid_argument", "no demo is running")
		mine := s.must("m 400k").Address // the demo must use this company too, although it is the fullest
		s.must("w _ 4 mine", "demo")

		holes := map[message.CompanyID]int{}
		sizes := map[uint64]bool{}
		blocks := s.table()[1:]
		for i, b := range blocks[1:] {
			company, _ := b.Address.Company()
			previous, _ := blocks[i].Address.Company()
			if company == previous && b.Address > blocks[i].Address+message.Addr(blocks[i].Size) {
				holes[company]++
			}
			sizes[b.Size] = true
		}
		if len(blocks) < 24 || len(holes) != 3 || len(sizes) < 5 {
			t.Errorf("the demo has %d blocks of %d sizes, with the holes %v; want dozens, varied, and holes in 3 companies",
				len(blocks), len(sizes), holes)
		}

		// The demo continues during a transaction, and is no part of it.
		before := s.must("demo")
		s.must("begin", "w _ 4 ours", "sleep 60", "commit")
		after := s.must("demo")
		busy := after.Writes > before.Writes+60 && after.Allocations > before.Allocations && after.Frees > before.Frees
		if !after.Running || after.Prefix != "demo-" || !busy {
			t.Errorf("in a minute, the demo went from %+v to %+v; want the same demo, and every kind of request", before, after)
		}

		s.refused("drill", "invalid_argument", "`demo stop`")
		if r := s.stopClean(mine); r.Checked < 15 || r.Disturbed != 0 {
			t.Errorf("`demo stop` returned %+v, want most blocks checked and none disturbed", r)
		}
		s.expectText("_ 4", "ours")
	})
}

// electingHeap reports that company 2 has no leader, the first time that it is asked.
type electingHeap struct {
	*client.Heap
	asked bool
}

func (h *electingHeap) Companies(ctx context.Context) ([]client.Company, error) {
	all, err := h.Heap.Companies(ctx)
	if err == nil && !h.asked {
		all[2].Leader = nil
	}
	h.asked = true
	return all, err
}

func TestDemoUsesACompanyThatIsElectingALeader(t *testing.T) {
	demoTest(t, 1, 2, func(t *testing.T, l *shellLauncher) {
		s := openDemoShell(t, l, func(h *client.Heap) api.Heap { return &electingHeap{Heap: h} })
		s.must("demo")

		blocks := s.table()
		if company, _ := blocks[len(blocks)-1].Address.Company(); company != 2 {
			t.Errorf("the demo's last block is in company %s, want company 2", company)
		}
		s.stopClean()
	})
}

func TestDemoWaitsOutALostQuorum(t *testing.T) {
	slow.Thorough(t)
	demoTest(t, 3, 2, func(t *testing.T, l *shellLauncher) {
		s := openDemoShell(t, l, nil)
		s.must("demo", "kill 0", "sleep 5", "kill 1 --yes", "sleep 30", "revive 0", "sleep 10", "kill 2 --yes", "sleep 5")

		s.refused("demo stop", "unavailable", "in companies 1 and 2 could not be checked")
		s.refused("demo", "invalid_argument", "run `demo stop` again")

		s.must("revive 1 2", "sleep 5")
		if r := s.stopClean(); r.LongestMS < 25_000 || r.Checked < 15 || r.Disturbed != 0 {
			t.Errorf("`demo stop` returned %+v, want a wait as long as the outage, and most blocks checked", r)
		}
	})
}

// The user's block has the address and size of a block of the demo, and then even its name and contents.
func TestDemoLeavesAReusedAddressAlone(t *testing.T) {
	slow.Thorough(t)
	for _, name := range []string{"mine", "demo-1"} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			l := newShellLauncher(t, 1, testcluster.Companies(1))
			ctx := t.Context()
			var replaced atomic.Pointer[message.Allocation]
			contents := make(chan []byte, 1)

			// The block is replaced at the worst moment: after the demo has read it, and before its change arrives.
			replace := func(seen client.TxCheck) {
				check(t, l.conn.Free(ctx, seen.Address))
				a, err := l.conn.MallocNamed(ctx, uint64(len(seen.Data)), name)
				check(t, err)
				_, err = l.conn.WriteAt(ctx, seen.Data, a.Address)
				check(t, err)
				if a.Address != seen.Address {
					t.Errorf("the user got %s, want the demo's address %s", a.Address, seen.Address)
				}
				replaced.Store(&a)
				contents <- seen.Data
			}
			s := openDemoShell(t, l, func(h *client.Heap) api.Heap {
				return demoHeap{Heap: h, transact: func(tx client.Transaction, send func() error) error {
					if replaced.Load() == nil { // the first write of demo-1
						replace(tx.If[0])
					}
					return send()
				}}
			})

			s.must("demo", "sleep 60")
			if r := s.stopClean(replaced.Load().Address); r.Disturbed != 1 {
				t.Errorf("`demo stop` returned %+v, want one disturbed block", r)
			}
			s.expectText(name, string(<-contents))
		})
	}
}

func TestDemoReportsTheUsersChanges(t *testing.T) {
	demoTest(t, 1, 1, func(t *testing.T, l *shellLauncher) {
		s := openDemoShell(t, l, nil)
		s.must("demo", "w demo-1 5 hello", "f demo-3", "name rm demo-4", "sleep 60")
		s.expectText("demo-1", "hello")

		r := s.must("demo stop")
		left := s.table()
		if r.Disturbed != 3 || r.Lost != 0 || len(left) != 1 {
			t.Fatalf("`demo stop` returned %+v and left %v; want 3 disturbed blocks, and only the one without a name left", r, left)
		}
		s.expectText(left[0].Address.String(), "daisy v1: ")
	})
}

// demoHeap lets a test decide what becomes of the demo's changes. send passes a change on to the cluster.
type demoHeap struct {
	*client.Heap
	transact func(tx client.Transaction, send func() error) error
	malloc   func(send func() error) error // may be nil
}

func (h demoHeap) Transact(ctx context.Context, tx client.Transaction) (client.Committed, []client.TxResult, error) {
	return client.Committed{}, nil, h.transact(tx, func() error {
		_, _, err := h.Heap.Transact(ctx, tx)
		return err
	})
}

func (h demoHeap) MallocIn(ctx context.Context, c message.CompanyID, size uint64, name string) (message.Allocation, error) {
	if h.malloc == nil {
		return h.Heap.MallocIn(ctx, c, size, name)
	}

	var a message.Allocation
	send := func() (err error) {
		a, err = h.Heap.MallocIn(ctx, c, size, name)
		return err
	}
	if err := h.malloc(send); err != nil {
		return message.Allocation{}, err // do not read a, because a delayed send may still write it
	}
	return a, nil
}

func TestDemoSettlesUnknownOutcomes(t *testing.T) {
	demoTest(t, 1, 2, func(t *testing.T, l *shellLauncher) {
		// In turn, a change succeeds, loses its reply, is lost, and arrives late.
		var changes atomic.Int64
		var delays atomic.Bool
		delays.Store(true)
		unreliable := func(send func() error) error {
			switch changes.Add(1) % 4 {
			case 0:
				return send()
			case 1:
				_ = send()
			case 2:
			case 3:
				if delays.Load() {
					time.AfterFunc(100*time.Millisecond, func() { _ = send() })
				}
			}
			return message.Errorf(message.Timeout, "the outcome is unknown")
		}
		s := openDemoShell(t, l, func(h *client.Heap) api.Heap {
			return demoHeap{
				Heap:     h,
				malloc:   unreliable,
				transact: func(_ client.Transaction, send func() error) error { return unreliable(send) },
			}
		})

		s.must("demo", "sleep 120")
		delays.Store(false) // no real request outlives both its answered repetition and the free that follows
		s.must("sleep 1")
		if r := s.stopClean(); r.Checked < 15 || r.Disturbed != 0 {
			t.Errorf("`demo stop` returned %+v, want most blocks checked and none disturbed", r)
		}
	})
}

func TestDemoFindsALostChange(t *testing.T) {
	for name, kind := range map[string]client.TxKind{"write": client.TxWrite, "free": client.TxFree} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			var dropped atomic.Bool
			s := openDemoShell(t, newShellLauncher(t, 1, testcluster.Companies(1)), func(h *client.Heap) api.Heap {
				return demoHeap{Heap: h, transact: func(tx client.Transaction, send func() error) error {
					if tx.Do[0].Kind == kind && !dropped.Swap(true) {
						return nil // acknowledged, but never applied
					}
					return send()
				}}
			})

			s.must("demo", "sleep 20")
			r := s.refused("demo stop", "broken", "lost acknowledged changes to 1 block")
			want := map[string]string{
				"write": "demo-1 in company 1: expected version 1, found an unwritten block",
				"free":  "demo-2 in company 1: expected no block, found version 1",
			}[name]
			if !slices.Equal(r.Losses, []string{want}) {
				t.Errorf("the losses are %q, want %q", r.Losses, want)
			}
			s.expectBlocks()
		})
	}
}

// A company that is recovered from a replica that has fallen behind really loses acknowledged writes.
func TestDemoFindsWhatARecoveryLost(t *testing.T) {
	slow.Thorough(t)
	demoTest(t, 5, 5, func(t *testing.T, l *shellLauncher) {
		s := openDemoShell(t, l, nil)
		s.must("demo", "kill 2", "sleep 20", "kill 3 4 --yes", "revive 2", "recover 3 --yes", "revive 3 4", "sleep 5")

		r := s.refused("demo stop", "broken", "lost acknowledged changes")
		for _, loss := range r.Losses {
			if !strings.Contains(loss, " in company 3: ") {
				t.Errorf("the demo reports %q, want losses only in company 3", loss)
			}
		}
	})
}

func TestDemoFollowsARestore(t *testing.T) {
	slow.Thorough(t)
	demoTest(t, 1, 2, func(t *testing.T, l *shellLauncher) {
		s := openDemoShell(t, l, nil)
		mine := s.must("m 100").Address
		s.must("w _ 4 mine", "demo", "snap", "sleep 40", "snap restore last --yes", "sleep 20", "snap", "sleep 40", "snap restore last --yes")
		if r := s.stopClean(mine); r.Restored != true || r.Disturbed != 0 {
			t.Errorf("`demo stop` returned %+v, want a restore and no disturbed block", r)
		}

		// This snapshot is older than the demo.
		s.must("snap", "demo", "sleep 5", "snap restore last --yes", "sleep 20")
		if r := s.stopClean(mine); r.Restored != true || r.Disturbed != 0 || r.Checked == 0 {
			t.Errorf("`demo stop` returned %+v, want a restore, new blocks and no disturbed one", r)
		}
		s.expectText(mine.String(), "mine")
	})
}

func TestDemoPausesForATraceAndAHold(t *testing.T) {
	slow.Thorough(t)
	demoTest(t, 3, 1, func(t *testing.T, l *shellLauncher) {
		s := openDemoShell(t, l, nil)
		s.must("demo", "sleep 3")
		for _, e := range s.must("trace sleep 10").Events {
			if e.Kind == "append" {
				t.Errorf("the trace of `sleep` has %q, want nothing of the demo", e.Text)
			}
		}

		before := s.must("raft hold 1", "demo")
		s.must("sleep 20")
		s.refused("demo stop", "unavailable", "`raft release`")
		if during := s.must("demo"); during.Reads != before.Reads || during.LongestMS != before.LongestMS {
			t.Errorf("during a hold, the demo went from %+v to %+v; want no request", before, during)
		}

		s.must("raft release", "sleep 10")
		if after := s.stopClean(); after.Writes == before.Writes {
			t.Errorf("after the hold, the demo still has %d writes, want more", after.Writes)
		}
	})
}

func TestDemoEndsWithItsShell(t *testing.T) {
	slow.Thorough(t)
	demoTest(t, 3, 1, func(t *testing.T, l *shellLauncher) {
		first := openDemoShell(t, l, nil)
		second := openDemoShell(t, l, nil)
		first.must("demo")
		if prefix := second.must("demo", "sleep 10", "demo").Prefix; prefix != "demo2-" {
			t.Errorf("a second shell's blocks are named %s*, want demo2-*", prefix)
		}
		first.leave()
		if r := second.stopClean(); r.Disturbed != 0 {
			t.Errorf("`demo stop` returned %+v, want no disturbed block", r)
		}

		second.must("demo", "kill 1 2 --yes", "sleep 2")
		second.leave()
		if said, want := second.said.take(), "free the blocks named demo-* with `f`"; !strings.Contains(said, want) {
			t.Errorf("leaving during an outage said %q, want %q", said, want)
		}
	})
}

func TestDemoReportsABlockThatItCannotFree(t *testing.T) {
	demoTest(t, 1, 1, func(t *testing.T, l *shellLauncher) {
		var refusing atomic.Bool
		s := openDemoShell(t, l, func(h *client.Heap) api.Heap {
			return demoHeap{Heap: h, transact: func(_ client.Transaction, send func() error) error {
				if refusing.Load() {
					return message.Errorf(message.Busy, "the block is in use")
				}
				return send()
			}}
		})
		s.must("demo")
		refusing.Store(true)
		s.refused("demo stop", "unavailable", "the block is in use")
		refusing.Store(false)
		s.stopClean()
	})
}

func TestDemoDoesNotStartInAFullHeap(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := openDemoShell(t, newShellLauncher(t, 1, testcluster.Companies(1)), nil)
		room := testcluster.Must[[]client.Company](t)(s.conn.Companies(t.Context()))[1].Room
		all := testcluster.Must[message.Allocation](t)(s.conn.Malloc(t.Context(), room))
		s.refused("demo", "out_of_memory", "the demo did not start")
		s.must("f "+all.Address.String(), "demo")
		s.stopClean()
	})
}
