package sim

import (
	"fmt"
	"strings"
)

// stat identifies a kind of event that histories are meant to cover. A simulation in which it never occurs proves nothing about it.
type stat uint8

const (
	statElected                stat = iota // a leader was elected
	statDeposedEntry                       // a deposed leader's entry reached the log
	statEntryLost                          // an entry did not reach the log
	statEntryDuplicated                    // an entry reached the log twice
	statDeduplicated                       // a retried request got its stored reply
	statSnapshotInstalled                  // an owner installed the leader's Raft snapshot
	statOwnerRestarted                     // an owner restarted from its disk
	statSpanCommitted                      // an allocation across several companies committed
	statSpanAborted                        // such an allocation was aborted
	statTxnRecovered                       // an owner finished a transaction whose coordinator had gone silent
	statRegistersMoved                     // the registers' membership changed
	statReplicaReplaced                    // a lost replica of a company was replaced
	statClientCrashed                      // a client or device crashed
	statReadWroteBack                      // a register read had to write back
	statNodeJoined                         // a node joined
	statNodeLeft                           // a node left permanently
	statMoveStarted                        // a move of a company's owner started
	statOwnerRemoved                       // an owner that still had its disk was removed
	statCompanyCreated                     // a company was created
	statLeaseUsed                          // a holder started using a lease
	statLeaseEnded                         // a lease ended
	statLeaseRevoked                       // a holder was asked to release a lease
	statStaleExpiry                        // a deposed leader's lease expiries reached the log
	statCacheRead                          // a read was served from a holder's cache
	statReadPaused                         // a holder was paused between copying the bytes and checking the clock
	statWriteCached                        // a holder cached a write
	statWrittenBack                        // a cached write was written back
	statCachedWriteLost                    // a cached write was lost
	statSynced                             // a holder acknowledged a sync
	statLateRefused                        // a node refused a request that had waited while it was frozen
	statRedirected                         // a client was redirected because its block list was stale
	statSnapshotTaken                      // a snapshot of the heap was taken
	statTxnSingle                          // a transaction in one company committed
	statTxnMulti                           // a transaction across several companies committed
	statTxnReadOnly                        // a read-only transaction passed validation
	statTxnAllocated                       // a transaction allocated memory
	statTxnConflict                        // a transaction conflicted with another
	statInDoubtRead                        // a reader had to ask the home of a prepared transaction
	statTxnCompleted                       // an owner completed a committed transaction
	statEdit                               // a client's edit was applied
	statEditDeduplicated                   // another client resent an edit, and the document remembered it
	statDeviceEdit                         // a device's edit was applied
	statDeviceEditDeduplicated             // a device resent an edit that had been applied
	statEditReapplied                      // an edit was applied again, because the document had forgotten it
	statReplacedUnseen                     // an edit replaced an entry that its writer had not seen
	statDeviceNotified                     // a device was notified of the document's state
	statTxnCheckOnly                       // a transaction committed that checked one key and changed another
	statOldFormat                          // an entry was proposed in format 5
	statLatestFormat                       // an entry was proposed in the latest format

	numStats
)

var statNames = [numStats]string{
	statElected:                "leaders elected",
	statDeposedEntry:           "entries of deposed leaders",
	statEntryLost:              "entries lost",
	statEntryDuplicated:        "entries doubled",
	statDeduplicated:           "requests answered from memory",
	statSnapshotInstalled:      "snapshots shipped",
	statOwnerRestarted:         "owners restarted",
	statSpanCommitted:          "spanning allocations",
	statSpanAborted:            "spanning allocations undone",
	statTxnRecovered:           "transactions settled by owners",
	statRegistersMoved:         "changes of the registers' members",
	statReplicaReplaced:        "replicas replaced",
	statClientCrashed:          "clients dead",
	statReadWroteBack:          "reads that wrote back",
	statNodeJoined:             "nodes joined",
	statNodeLeft:               "nodes left",
	statMoveStarted:            "moves begun",
	statOwnerRemoved:           "owners removed",
	statCompanyCreated:         "companies founded",
	statLeaseUsed:              "leases used",
	statLeaseEnded:             "leases ended",
	statLeaseRevoked:           "leases asked back",
	statStaleExpiry:            "wrong decisions of deposed leaders",
	statCacheRead:              "reads from copies",
	statReadPaused:             "reads stopped half-way",
	statWriteCached:            "writes absorbed",
	statWrittenBack:            "pieces written back",
	statCachedWriteLost:        "absorbed writes lost",
	statSynced:                 "syncs answered",
	statLateRefused:            "late requests refused",
	statRedirected:             "requests sent elsewhere",
	statSnapshotTaken:          "snapshots taken",
	statTxnSingle:              "transactions in one company",
	statTxnMulti:               "transactions over several companies",
	statTxnReadOnly:            "readings of several companies",
	statTxnAllocated:           "allocations in transactions",
	statTxnConflict:            "conflicts of transactions",
	statInDoubtRead:            "reads that asked a home",
	statTxnCompleted:           "transactions concluded by owners",
	statEdit:                   "edits of documents",
	statEditDeduplicated:       "edits that were remembered",
	statDeviceEdit:             "edits of devices",
	statDeviceEditDeduplicated: "edits that devices repeated",
	statEditReapplied:          "edits repeated when they were forgotten",
	statReplacedUnseen:         "entries replaced unseen",
	statDeviceNotified:         "news of the document",
	statTxnCheckOnly:           "transactions that only checked a key",
	statOldFormat:              "entries in format 5",
	statLatestFormat:           "entries in the latest format",
}

// Stats counts how often each kind of event occurred, to show what the histories covered.
type Stats [numStats]int

func (s Stats) String() string {
	words := make([]string, numStats)
	for i, n := range s {
		words[i] = fmt.Sprintf("%d %s", n, statNames[i])
	}
	return strings.Join(words, ", ")
}

func (w *world) count(s stat) { w.stats[s]++ }
