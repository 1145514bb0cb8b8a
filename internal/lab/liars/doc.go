// Package liars plays histories of signed registers in one goroutine, under a seed. f of the 3f+1 replicas lie, and one client does.
// They work together, hear all that is sent, and only cannot sign for others. Messages are late, lost and doubled, replicas restart, and
// members change.
//
//	honest clients read, write and audit ──▶ the lying client hoards writes ──▶ it is shut out ──▶ its friends use what it has left
//
// A history passes if all this holds:
//
//	LIARS1  What honest clients have seen is linearizable, and each value was written by the key that it is ascribed to.
//	LIARS2  No timestamp is greater than the number of writes that were begun.
//	LIARS3  A client that was shut out changes a register once at most, and once more for each change of members.
//	LIARS4  Each operation of an honest client ends.
//	LIARS5  No evidence convicts an honest replica, and all that operations find convicts a liar.
//	LIARS6  A tag is certified for one value only, as long as no greater tag is on a quorum.
//
// Config.Without leaves a rule of package signed out. The tests find each of them. Signatures are stand-ins that cost nothing; package
// signed tests Ed25519. Next: package sim, which plays whole clusters without liars.
package liars
