package sim

import (
	"fmt"
	"strings"
)

// deed is something that a history is there for. A simulation in which it never happens proves nothing of it.
type stat uint8

const (
	statElected                stat = iota // a leader was elected
	statDeposedEntry                       // an entry of a deposed leader came into the log
	statEntryLost                          // an entry did not come into the log
	statEntryDuplicated                    // an entry came into the log twice
	statDeduplicated                       // a request was done before, and answered from memory
	statSnapshotInstalled                  // an owner took a leader's snapshot
	statOwnerRestarted                     // an owner came back from what is on its disk
	statSpanCommitted                      // an allocation over several companies was committed
	statSpanAborted                        // one was aborted
	statTxnRecovered                       // an owner ended a transaction whose coordinator went silent
	statRegistersMoved                     // the registers' members changed
	statReplicaReplaced                    // a lost replica of a company was replaced
	statClientCrashed                      // a client died
	statReadWroteBack                      // a read of a register had to write back
	statNodeJoined                         // a node joined
	statNodeLeft                           // a node left for good
	statMoveStarted                        // a move of a company's owner began
	statOwnerRemoved                       // an owner that has its disk was removed
	statCompanyCreated                     // a company was founded
	statLeaseUsed                          // a lease was taken into use
	statLeaseEnded                         // a lease ended
	statLeaseRevoked                       // a holder was asked to give a lease back
	statStaleExpiry                        // what a deposed leader had decided about leases came into the log
	statCacheRead                          // a read was answered from a copy
	statReadPaused                         // a holder was stopped between copying bytes and looking at the clock
	statWriteCached                        // a write stayed in the copy
	statWrittenBack                        // what was absorbed was written back
	statCachedWriteLost                    // it was lost
	statSynced                             // a holder said that a cell is written back
	statLateRefused                        // a node refused what had waited while it was frozen
	statRedirected                         // a client was told that bytes lie elsewhere than it believed
	statSnapshotTaken                      // a snapshot was taken
	statTxnSingle                          // a transaction in one company was done
	statTxnMulti                           // one over several companies has committed
	statTxnReadOnly                        // one that only reads found that nothing had changed
	statTxnAllocated                       // one has allocated
	statTxnConflict                        // one was in the way of another
	statInDoubtRead                        // a reader had to ask the home of a transaction
	statTxnCompleted                       // an owner brought a transaction to its end that had committed
	statEdit                               // an edit was done
	statEditDeduplicated                   // one was sent again by somebody else, and the document remembered it
	statDeviceEdit                         // an edit of a device was done
	statDeviceEditDeduplicated             // one was asked for that was done before
	statEditReapplied                      // one was done again, because the document had forgotten it
	statReplacedUnseen                     // one has replaced what its writer had not seen
	statDeviceNotified                     // a device was told what the document is
	statTxnCheckOnly                       // a transaction committed that checked one key and changed another
	statOldFormat                          // an entry was proposed in format 5
	statLatestFormat                       // one was proposed in the latest format

	numStats
)

var statNames = [numStats]string{"leaders elected", "entries of deposed leaders", "entries lost", "entries doubled", "requests answered from memory",
	"snapshots shipped", "owners restarted", "spanning allocations", "spanning allocations undone", "transactions settled by owners",
	"changes of the registers' members", "replicas replaced", "clients dead", "reads that wrote back",
	"nodes joined", "nodes left", "moves begun", "owners removed", "companies founded",
	"leases used", "leases ended", "leases asked back", "wrong decisions of deposed leaders", "reads from copies", "reads stopped half-way",
	"writes absorbed", "pieces written back", "absorbed writes lost", "syncs answered", "late requests refused", "requests sent elsewhere", "snapshots taken",
	"transactions in one company", "transactions over several companies", "readings of several companies", "allocations in transactions", "conflicts of transactions", "reads that asked a home", "transactions concluded by owners",
	"edits of documents", "edits that were remembered",
	"edits of devices", "edits that devices repeated", "edits repeated when they were forgotten", "entries replaced unseen", "news of the document",
	"transactions that only checked a key", "entries in format 5", "entries in the latest format"}

// Deeds is how often each kind of thing happened that histories are there for.
type Deeds [numStats]int

func (d Deeds) String() string {
	words := make([]string, numStats)
	for i, n := range d {
		words[i] = fmt.Sprintf("%d %s", n, statNames[i])
	}
	return strings.Join(words, ", ")
}

func (w *world) count(d stat) { w.stats[d]++ }
