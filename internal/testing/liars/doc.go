// Package liars is a deterministic, single-goroutine simulation of signed registers under Byzantine faults. f of the 3f+1 replicas
// and one client are Byzantine (liars). They collude and see every message, but cannot forge signatures. Messages are delayed,
// lost and duplicated, replicas restart, and the membership changes.
//
//	honest clients read, write and audit ──▶ the Byzantine client hoards writes ──▶ its key is revoked ──▶ accomplices store them
//
// Terms (package signed describes the protocol):
//
//   - A history is one simulated run, selected by a seed. Time is counted in ticks. Registers are identified by a number.
//   - A tag is the version of a write: its timestamp, its writer and an epoch. A record is a value with its tag and certificate.
//   - REGSHOW asks a replica for its record, REGPERMIT for a permit, and REGSTORE makes it store a record.
//   - A permit is a replica's signature that allows one value under one tag. A quorum of permits is a certificate, without which
//     no honest replica stores the value. A replica's promises record the permits that it has given.
//   - The base of a write is the record whose timestamp it increments. The writer must prove that a quorum has that record.
//   - To hoard a write is to obtain its certificate, but not to store it yet. The Byzantine client keeps such writes in reserve.
//   - Evidence is a set of signed replies that proves that a replica has lied, and so convicts it. An audit is an operation that
//     tries to obtain evidence against one replica.
//   - Trust is a participant's view of the membership and of the registered keys.
//   - A statement is a signed message, and its Claim says what it asserts: Shown, Stored, Written and so on. By is its signer. A
//     replica's judge builds and signs such replies. w.trace adds a line to the story, the trace of a history.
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
// fakes; package signed tests Ed25519. The package consists only of tests.
package liars
