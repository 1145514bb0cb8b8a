package crosscheck

import (
	"context"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// A Raft snapshot waits for another owner's vote for snapshotPatience, plus twice the time that writing and hashing its state
	// has taken. The snapshots of the node's other companies wait meanwhile.
	snapshotPatience = 2 * time.Second
	// maxGivenUp is how many snapshots in a row a replica gives up because the other owners are slow.
	maxGivenUp = 2

	snapshotPoll = 2 * time.Millisecond // how often a snapshot looks at the rounds
	askAgain     = 250 * time.Millisecond
)

// InDoubt reports whether the local replica of a company must not take a Raft snapshot (CROSSCHECK2).
func (s *Service) InDoubt(id message.CompanyID) bool {
	c, _ := s.subject(id)
	return c != nil && c.inDoubt.Load()
}

// ConfirmSnapshot reports whether a Raft snapshot that was captured before the given time may count (CROSSCHECK3). The replica calls
// it after writing the snapshot. By then the other owners have usually captured theirs too, so that one round serves all.
//
// A replica that is not in doubt relies on its own checksums in these cases, so that its log cannot grow without a bound:
//
//   - The cluster does not compare yet, or the company is held.
//   - No other voter replies.
//   - Others reply, but do not vote in time, and either the disk is nearly full or that has already cost maxGivenUp snapshots.
func (s *Service) ConfirmSnapshot(id message.CompanyID, captured time.Time, stop <-chan struct{}) bool {
	c, r := s.subject(id)
	if c == nil {
		return true
	}
	if others, _ := c.peers(); len(others) == 0 || r.Held() || r.AppliedIndex() == 0 {
		return !c.inDoubt.Load()
	}

	ctx, cancel := wait.Within(s.host.Context(), snapshotPatience+2*(time.Since(captured)+c.hashTime()))
	defer cancel()
	var asked time.Time
	for r.Withdrawal() == nil && !closed(stop) {
		switch c.progressSince(captured) {
		case confirmed:
			return true
		case failed:
			return c.unconfirmedCounts(captured)
		case notBegun:
			if time.Since(asked) >= askAgain {
				asked = time.Now()
				c.arrange(r)
			}
		}
		if !wait.Sleep(ctx, snapshotPoll) {
			return ctx.Err() == context.DeadlineExceeded && c.unconfirmedCounts(captured)
		}
	}
	return false
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// progress is how far the confirmation of a snapshot has come.
type progress int

const (
	notBegun progress = iota
	running
	confirmed
	failed
)

// progressSince examines the rounds that have begun since a snapshot was captured.
func (c *subject) progressSince(captured time.Time) progress {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := notBegun
	for _, x := range c.rounds {
		switch {
		case x.began.Before(captured):
		case c.inDoubt.Load():
			return failed
		case x.seconded || (x.ended && x.alone):
			c.givenUp = 0
			return confirmed
		case !x.ended:
			p = running
		case p != running && c.missed: // another round is needed
			p = notBegun
		case p != running:
			p = failed
		}
	}
	return p
}

// unconfirmedCounts reports whether a snapshot counts although the other owners have not confirmed it.
func (c *subject) unconfirmedCounts(captured time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	opposed := c.inDoubt.Load()
	for _, x := range c.rounds {
		opposed = opposed || (x.opposed && !x.began.Before(captured))
	}
	if !opposed && (c.givenUp >= maxGivenUp || c.cfg.DiskLow()) {
		c.givenUp = 0
		return true
	}
	c.givenUp++
	c.unconfirmed.Add(1)
	return false
}
