package lockdrill

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/lab/history"
)

// The events that a program reports.
const (
	enter   = "enter"
	inherit = "inherit" // enter, with EOWNERDEAD
	hold    = "hold"    // the program still has the lock, and waits for keep or release
	leave   = "leave"   // the program is about to unlock
)

// The checks that a finding can come from, besides history.Stuck.
const (
	exclusion = "exclusion" // LOCKDRILL1, LOCKDRILL2
	silent    = "silent"    // LOCKDRILL4
)

const maxFindings = 10 // later ones are dropped

// Figures counts what the programs did, and what was done to them.
type Figures struct {
	Mutex         int `json:"mutex"` // acquisitions
	Flock         int `json:"flock"`
	OwnerDead     int `json:"owner_dead"` // acquisitions with EOWNERDEAD
	KilledHolders int `json:"killed_holders"`
	KilledWaiters int `json:"killed_waiters"`
	Fenced        int `json:"fenced"` // holders that their mapd killed
	Failed        int `json:"failed"` // other programs that could not continue
}

func (f *Figures) String() string {
	return fmt.Sprintf("POSIX locks: %d mutex acquisitions (%d with EOWNERDEAD) and %d of flock; "+
		"programs: %d killed holding, %d killed waiting, %d fenced, %d failed with a reason",
		f.Mutex, f.OwnerDead, f.Flock, f.KilledHolders, f.KilledWaiters, f.Fenced, f.Failed)
}

// checker checks the programs' events and exits as they arrive.
type checker struct {
	holders map[string]*program // by lock: the last program that entered, unless it has left
	figures Figures
	found   []history.Finding
}

// report adds a finding about a program, unless it is a duplicate or there are too many.
func (c *checker) report(check string, p *program, format string, args ...any) {
	f := history.Finding{Check: check, Key: p.lock, Text: p.String() + " " + fmt.Sprintf(format, args...)}
	sameText := func(g history.Finding) bool { return g.Text == f.Text }
	if len(c.found) < maxFindings && !slices.ContainsFunc(c.found, sameText) {
		c.found = append(c.found, f)
	}
}

// event checks one event of a program against LOCKDRILL1 and LOCKDRILL2.
func (c *checker) event(p *program, event string) {
	holder := c.holders[p.lock]
	switch {
	case event == enter || event == inherit:
		c.holders[p.lock] = p
		if holder != nil { // it has not left: either it is dead, or its next line will be a violation
			holder.successor = p
		}

		if p.lock == flock { // a flock does not report the death of its previous holder
			c.figures.Flock++
			return
		}

		c.figures.Mutex++
		if event == inherit {
			c.figures.OwnerDead++
		} else if holder != nil {
			c.report(exclusion, p, "did not get EOWNERDEAD, although %v had not unlocked", holder)
		}
	case holder != p: // hold or leave, from a program that is no longer the holder
		c.report(exclusion, p, "still held the lock after %v had acquired it", p.successor)
	case event == leave:
		delete(c.holders, p.lock)
	}
}

// failed checks that dmalloc has explained on its standard error why a program failed (LOCKDRILL4). dmalloc also writes notices
// after which the program continues, and those do not count as an explanation.
func (c *checker) failed(p *program, err error, stderr string) {
	isReason := func(line string) bool {
		isNotice := strings.Contains(line, "EOWNERDEAD once") || strings.Contains(line, "still waiting")
		return strings.HasPrefix(line, "dmalloc: ") && !isNotice
	}
	switch {
	case !slices.ContainsFunc(strings.Split(stderr, "\n"), isReason):
		c.report(silent, p, "failed (%v), and dmalloc did not say why; its standard error: %.500q", err, stderr)
	case strings.Contains(stderr, "killing this program"): // its mapd has fenced it
		c.figures.Fenced++
	default:
		c.figures.Failed++
	}
}
