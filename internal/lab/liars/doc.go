// Package liars is a deterministic, single-goroutine simulation of signed registers under Byzantine faults. f of the 3f+1 replicas
// and one client are Byzantine (liars). They collude and see every message, but cannot forge signatures. Messages are delayed,
// lost and duplicated, replicas restart, and the membership changes.
//
//	honest clients read, write and audit ──▶ the Byzantine client hoards writes ──▶ its key is revoked ──▶ accomplices store them
//
// A history passes if these invariants hold:
//
//	LIARS1  The honest clients' history is linearizable, and each value was written by the key that it is attributed to.
//	LIARS2  No timestamp is greater than the number of writes that were started.
//	LIARS3  After its key is revoked, a client changes a register at most once, plus once per membership change.
//	LIARS4  Every operation of an honest client terminates.
//	LIARS5  No evidence convicts an honest replica, and all evidence that operations collect convicts a Byzantine one.
//	LIARS6  A tag is certified for one value only, as long as no greater tag is on a quorum.
//
// Config.Without disables one rule of package signed, and the tests check that each omission is detected. Signatures are cheap
// fakes; package signed tests Ed25519. Next: package sim, which simulates whole clusters without Byzantine faults.
package liars
