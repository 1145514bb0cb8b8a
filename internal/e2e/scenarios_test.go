//go:build long

package e2e

import (
	"fmt"
	"syscall"
	"testing"
	"time"
)

// A scenario is a failure that every client must handle in the same way. The Go client, the Python package and /client.js each run
// a program that holds a lock, watches a key and a document, and makes changes. (/client.js has only documents.) Then:
//
//   - The program keeps its lock, unless the failure lasts until a repair.
//   - Its watches report an outage, end with no error, and deliver a change that was made after the failure.
//   - Its own change succeeds, and is applied once.
//   - If the failure is a load of its own, it sends no byte twice, and none that it has abandoned.
type scenario struct {
	name     string
	zones    string // has a letter for each node, which names its zone
	balanced bool   // the programs reach only a TCP load balancer
	size     int    // of the values that are written and watched, if they must be large
	maxSent  int    // bytes that the programs may send once fail has returned, if there is a limit

	// fail injects the failure. At that time, the programs use node 0, which also leads the companies that it owns.
	fail func(*stage)
	// repair is nil if the programs must succeed without it. Otherwise they begin their changes, and repair runs once all have met
	// the condition noticed.
	repair  func(*stage)
	noticed func(*stage, program) error
}

var scenarios = []scenario{
	{
		name:  "zone loses power",
		zones: "aabbcc",
		fail:  func(s *stage) { s.powerOff(0, 1) },
	},
	{
		name:     "zone loses power behind balancer",
		zones:    "aabbcc",
		balanced: true,
		fail:     func(s *stage) { s.powerOff(0, 1) },
	},
	{
		name:  "zone is cut off",
		zones: "aabbcc",
		fail:  func(s *stage) { s.cutOff(0, 1) },
	},
	{
		name:     "node is cut off behind balancer",
		zones:    "abc",
		balanced: true,
		fail:     func(s *stage) { s.cutOff(0) },
	},
	{
		name:  "node is silent",
		zones: "abc",
		fail:  func(s *stage) { s.check(s.nodes[0].daemon.Process.Signal(syscall.SIGSTOP)) },
	},
	{
		name:  "leader is killed",
		zones: "abc",
		fail:  func(s *stage) { s.kill(0) },
	},
	{
		name:    "all nodes are down",
		zones:   "abc",
		fail:    func(s *stage) { s.kill(0, 1, 2) },
		noticed: reportsOutage,
		repair:  func(s *stage) { s.boot(0, 1, 2) },
	},
	{
		name:    "majority is down",
		zones:   "abc",
		fail:    func(s *stage) { s.kill(1, 2) },
		noticed: reportsOutage,
		repair:  func(s *stage) { s.boot(1, 2) },
	},
	{
		name:    "replies are lost",
		zones:   "abc",
		fail:    func(s *stage) { s.shell("drop replies 0 100%; drop replies 1 100%; drop replies 2 100%") },
		noticed: lacksReply,
		repair:  func(s *stage) { s.shell("heal") },
	},
	{
		name:  "link is slow",
		zones: "abc",
		size:  500_000,
		fail:  func(s *stage) { s.throttle(shortQueue) },
	},
	{
		name:     "open connections stall at balancer",
		zones:    "abc",
		balanced: true,
		fail:     func(s *stage) { s.stallConnections() },
	},
	{
		name:    "large requests are abandoned",
		zones:   "abc",
		maxSent: 400_000,
		fail: func(s *stage) {
			s.throttle(shortQueue)
			s.beginLoads(load{Writers: 8, Size: 200_000, Rounds: 2, Timeout: time.Second})
			s.awaitAll("the end of the load", isIdle)
		},
	},
	{
		name:    "own transfers fill the router",
		zones:   "abc",
		maxSent: 3_500_000,
		fail: func(s *stage) {
			s.throttle(longQueue)
			s.beginLoads(load{Writers: 1, Readers: 1, Size: 1_200_000, Rounds: 1})
		},
	},
	{
		name:    "own threads fill the router",
		zones:   "abc",
		maxSent: 2_500_000,
		fail: func(s *stage) {
			s.throttle(longQueue)
			s.beginLoads(load{Writers: 8, Readers: 8, Size: 100_000, Rounds: 1})
		},
	},
}

func TestClientScenarios(t *testing.T) {
	for _, c := range scenarios {
		t.Run(c.name, func(t *testing.T) {
			inSite(t, func(s *site) {
				s.addRouter()
				c.play(newStage(t, s, c))
			})
		})
	}
}

// play runs the scenario, and ends the test at the first failure.
func (c scenario) play(s *stage) {
	// The first change leaves idle connections to node 0, as a program that has run for a while has.
	const firstNews = 1
	s.publish(firstNews)
	s.startPrograms()
	s.beginChanges(1)
	s.awaitAll("the first news", seesNews(firstNews))
	s.awaitAll("the first change", hasChanged(1))

	s.spreadConnections.Store(true)
	c.fail(s)
	sentBefore := s.bytesSent()

	size := max(c.size, firstNews+1)
	if c.repair != nil {
		s.beginChanges(size)
		s.awaitAll("the effect of the failure", c.noticed)
		c.repair(s)
	} else {
		s.awaitAll("the end of the load", isIdle)
		s.awaitRenewals()
		s.beginChanges(size)
	}

	s.publish(size)
	s.awaitAll("the news after the failure", seesNews(size))
	s.awaitAll("the change after the failure", hasChanged(2))

	if c.repair == nil {
		s.awaitRenewals()
	}
	if sent := s.bytesSent() - sentBefore; c.maxSent > 0 && sent > c.maxSent {
		s.t.Fatalf("the programs have sent %d bytes since the failure, want at most %d", sent, c.maxSent)
	}
}

// isIdle is the condition that a program has no load, or has completed it.
func isIdle(s *stage, p program) error {
	if busy := s.report(p).Busy; busy > 0 {
		return fmt.Errorf("%d of its threads are still transferring", busy)
	}
	return nil
}

// seesNews is the condition that all watches of a program are fresh, and have delivered the text of this size.
func seesNews(size int) func(*stage, program) error {
	return func(s *stage, p program) error {
		for name, w := range s.report(p).Watches {
			if w.Size != size || !w.Fresh {
				return fmt.Errorf("its watch of the %s is at %+v, want it fresh with size %d", name, w, size)
			}
		}
		return nil
	}
}

// hasChanged is the condition that a program has completed this many changes. The cluster must then have applied as many.
func hasChanged(want int) func(*stage, program) error {
	return func(s *stage, p program) error {
		if done := s.report(p).Changes; done != want {
			return fmt.Errorf("it has completed %d changes, want %d", done, want)
		}
		if applied := s.applied(p); applied != want {
			s.t.Fatalf("%s has made %d changes, but the cluster has applied %d", p.name(), want, applied)
		}
		return nil
	}
}

// reportsOutage is the condition that all watches of a program have told it that they may be stale.
func reportsOutage(s *stage, p program) error {
	for name, w := range s.report(p).Watches {
		if w.Fresh {
			return fmt.Errorf("its watch of the %s is fresh, want it to report the outage", name)
		}
	}
	return nil
}

// lacksReply is the condition that the cluster has applied the second change of a program, which does not know that.
func lacksReply(s *stage, p program) error {
	if done := s.report(p).Changes; done != 1 {
		s.t.Fatalf("%s has completed %d changes without a reply, want 1", p.name(), done)
	}
	if applied := s.applied(p); applied < 2 {
		return fmt.Errorf("the cluster has applied %d of its changes, want 2", applied)
	}
	return nil
}
