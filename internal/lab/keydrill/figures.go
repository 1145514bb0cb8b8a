package keydrill

import "fmt"

// Figures say how much the workload did. They count only requests that were answered.
type Figures struct {
	Locks      int `json:"locks"`      // acquisitions
	Increments int `json:"increments"` // of the counter
	Renewals   int `json:"renewals"`
	Frozen     int `json:"frozen"` // holders that waited past their deadline
	Fenced     int `json:"fenced"` // writes that were refused because the lock was lost

	Expiring  int `json:"expiring"`  // puts with a short TTL
	Expired   int `json:"expired"`   // of them, found gone by a read or a condition
	Rewritten int `json:"rewritten"` // of them, replaced at about their deadline

	Transactions int `json:"transactions"` // of the ledger
	Listings     int `json:"listings"`
	Counts       int `json:"counts"`
	Exports      int `json:"exports"`
	Imports      int `json:"imports"`

	Events  int `json:"events"`  // that the watchers received
	Resumes int `json:"resumes"` // of a watch, through another client

	Moves int `json:"moves"` // of slots
	Slots int `json:"slots"` // in those moves
}

// Lines describes the figures for people.
func (f *Figures) Lines() []string {
	return []string{
		fmt.Sprintf("locks: %d acquired, %d renewed, %d increments; %d holders frozen past their deadline, %d writes fenced", f.Locks, f.Renewals, f.Increments, f.Frozen, f.Fenced),
		fmt.Sprintf("expiry: %d keys with a short TTL, %d seen to expire, %d rewritten at their deadline", f.Expiring, f.Expired, f.Rewritten),
		fmt.Sprintf("ledger: %d transactions, %d listings, %d counts, %d exports, %d imports", f.Transactions, f.Listings, f.Counts, f.Exports, f.Imports),
		fmt.Sprintf("key watches: %d events, %d resumptions; slots: %d moved in %d moves", f.Events, f.Resumes, f.Slots, f.Moves),
	}
}
