package sim

// bug is a known way to get the protocols wrong. The tests plant one at a time in the model around the core, to show that the
// checks detect it. Only tests set one.
type bug uint8

const (
	noBug                bug = iota
	acknowledgeEarly         // an owner acknowledges a write before the log has it
	staleRead                // an owner reads without a ReadIndex
	forgetAnswers            // the stored replies that deduplicate retries are lost
	newNumberOnRetry         // a client retries with a new sequence number
	abortCommitted           // recovery aborts a transaction that has committed
	applyDeposedTwice        // a deposed leader's entry is applied without deduplication
	noWriteBack              // a register read returns a quorum's newest value without writing it back
	noFence                  // a register replica answers requests of any epoch
	sameMember               // a register replica that lost its disk returns as the same member
	termOnce                 // a leader does not retry a lost TERM entry
	skipFence                // a change of the registers' membership does not wait until enough old replicas are fenced
	removedCounts            // a removed owner serves reads without a quorum
	deposedExpires           // LEASE4: a deposed leader's lease expiries are applied
	olderToken               // LEASE2: a write under a lease that has ended is applied
	leaseOutlivesClock       // LEASE11: a holder counts from the reply, on a clock that stops while it is frozen
	hastyLeader              // LEASE13: a new leader does not wait out the leases that it inherits
	noClockCheck             // LEASE12: a holder relies on a timer, and does not check the clock before it replies
	flushAfterRevoke         // LEASE15: a holder releases a lease before it has written back
	readUnderWrite           // LEASE16: a page is read while a write to it is in flight
	eagerSync                // a sync is acknowledged before the write-back
	unfencedFlush            // a fenced write-back is sent again without its token
	revokeDrops              // LEASE15: a holder releases a lease and drops its cached writes
	staleBlockLists          // SPAN1: a client keeps its old block lists after a redirect
	doneLate                 // a node executes requests that waited while it was frozen
	cutEarly                 // a company is cut for a snapshot before all are frozen
	cutLate                  // HOLD3: a cut is accepted although the freeze had expired
	indexInSnapshot          // a snapshot's contents depend on the entry's index
	checksLeftOut            // CHANGE1: a transaction's home does not validate what the client read there
	homeNotAsked             // CHANGE2: a reader ignores a prepared transaction instead of asking its home
	noRereadAfterFinish      // CHANGE2: a reader that learns that a transaction has finished keeps the value from before it
	abortDecided             // CHANGE3: recovery aborts a multi-company transaction that has committed
	validatesOnce            // a read of several companies skips the second validation round
	forgetChange             // the stored reply that deduplicates a transaction is lost
	newEditOnRetry           // EDIT1: an edit is resent with a new ID
	tooOldRefused            // LEASE16: a holder treats TooOld as a refusal, although the write may have been applied
	editForgotten            // DOCUMENT4: a document does not remember its edits
	editRenamed              // a device retries an edit with a new ID
	editEarly                // an owner acknowledges an edit before the log has it
	conflictsNotReported     // DOCUMENT5: the reply to a repeated edit omits the entries that it replaced
	staleWatchRead           // a watcher ignores how far the owner that answered had applied the log
	syncedLate               // a copy is rebased before its sent edit is marked synced
	guessTrusted             // once its edit is included, a copy assumes that it equals the cluster's document

	bugEnd
)

var bugNames = [bugEnd]string{
	noBug:                "no bug",
	acknowledgeEarly:     "acknowledge early",
	staleRead:            "stale read",
	forgetAnswers:        "forget answers",
	newNumberOnRetry:     "new number on retry",
	abortCommitted:       "abort committed",
	applyDeposedTwice:    "apply deposed twice",
	noWriteBack:          "no write-back",
	noFence:              "no fence",
	sameMember:           "same member",
	termOnce:             "first entry not repeated",
	skipFence:            "fence of a change skipped",
	removedCounts:        "removed owner counts",
	deposedExpires:       "deposed leader expires",
	olderToken:           "older token",
	leaseOutlivesClock:   "lease outlives its clock",
	hastyLeader:          "hasty leader",
	noClockCheck:         "no look at the clock",
	flushAfterRevoke:     "flush after revoke",
	readUnderWrite:       "read under a write",
	eagerSync:            "eager sync",
	unfencedFlush:        "unfenced flush",
	revokeDrops:          "revoked writes dropped",
	staleBlockLists:      "old block lists kept",
	doneLate:             "late requests done",
	cutEarly:             "cut before all are held",
	cutLate:              "cut after the hold",
	indexInSnapshot:      "index in an image",
	checksLeftOut:        "checks left out",
	homeNotAsked:         "home not asked",
	noRereadAfterFinish:  "what is over not read again",
	abortDecided:         "abort after the commit",
	validatesOnce:        "no second look",
	forgetChange:         "answer to a transaction forgotten",
	newEditOnRetry:       "new id for an edit on retry",
	tooOldRefused:        "too old taken for undone",
	editForgotten:        "edits forgotten",
	editRenamed:          "new id for a repeated edit",
	editEarly:            "edit acknowledged early",
	conflictsNotReported: "replaced and not told",
	staleWatchRead:       "old reading believed",
	syncedLate:           "rebased before it is synced",
	guessTrusted:         "guess trusted",
}

func (b bug) String() string { return bugNames[b] }
