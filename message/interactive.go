package message

import "time"

// A transaction can stay open for as long as its program works or its user types, so the reservations of its new blocks must outlast
// the two seconds after which a leader reclaims others. Its client renews them instead, with a LOOK that has one of their Txns.
// That renews all reservations of the same Txn.Client in the company.
//
// Only the leader's memory records a renewal, so no log entry depends on it. A new leader starts the time again.
const (
	// RenewableSeq is set in the Txn.Seq of a reservation that can be renewed.
	RenewableSeq = 1 << 63
	// RenewableFormat is the first data format in which all nodes honor renewals.
	RenewableFormat = 10
	// ReservationTTL is how long a leader keeps such a reservation without a renewal.
	ReservationTTL = 30 * time.Second
)

// Renewable reports whether t identifies a reservation that its client renews.
func (t Txn) Renewable() bool { return t.Seq&RenewableSeq != 0 }
