package sim

// bug is a way to get the cluster wrong. The tests plant them one by one into the simulation's model of the
// rooms around the core, to show that the checks find them; nothing else sets one.
type bug uint8

const (
	noBug                bug = iota
	acknowledgeEarly         // an owner acknowledges a write before the log has it
	staleRead                // an owner reads without asking how far the log is
	forgetAnswers            // the answers that make a retry harmless are not in snapshots
	newNumberOnRetry         // a client that tries again takes a new number
	abortCommitted           // whoever ends a transaction aborts also one that was committed
	applyDeposedTwice        // a deposed leader's entry is applied whether or not its requests were done before
	noWriteBack              // a read of a register returns the newest of a quorum at once
	noFence                  // a replica of registers answers in whatever epoch it is asked
	sameMember               // a replica that lost its disk answers as the same member
	termOnce                 // a leader whose first entry was lost does not repeat it
	skipFence                // a change of the registers' members does not wait until enough old replicas know of it
	removedCounts            // an owner that was removed still counts: with it alone there is a majority
	deposedExpires           // LEASE4: what a deposed leader decides about leases is done
	olderToken               // LEASE2: a write under a lease that is over is done
	leaseOutlivesClock       // LEASE11: a holder counts from when the answer came, on a clock that stands still while it is frozen
	hastyLeader              // LEASE13: a new leader does not wait for what it found
	noClockCheck             // LEASE12: a holder does not look at the clock when it answers: it has a timer for that
	flushAfterRevoke         // LEASE15: a holder gives back before it has written back
	readUnderWrite           // LEASE16: a page with a write under way is read
	eagerSync                // a sync is answered before what is dirty was written back
	unfencedFlush            // what is written back too late is sent again without the token that fences it
	revokeDrops              // LEASE15: a holder gives back, and forgets what it had absorbed
	staleBlockLists          // SPAN1: a client that is told where bytes lie goes on believing the lists that it has
	doneLate                 // a node that was frozen does what has waited meanwhile
	cutEarly                 // a company is cut for a snapshot before all of them are held
	cutLate                  // HOLD3: a cut counts though the hold had ended
	indexInSnapshot          // the entry's index is in an image
	checksLeftOut            // CHANGE1: the home of a transaction is not told what its client has read there
	homeNotAsked             // CHANGE2: a reader takes what the owner has, and does not ask the home of the transaction that changes it
	noRereadAfterFinish      // CHANGE2: a reader that hears that a transaction is over takes what was there before it
	abortDecided             // CHANGE3: whoever ends a transaction over several companies aborts also one that has committed
	validatesOnce            // who reads several companies does not look whether anything has changed meanwhile
	forgetChange             // the answer that makes a repeated transaction harmless is not kept
	newEditOnRetry           // EDIT1: who sends an edit again gives it a new id
	tooOldRefused            // LEASE16: a holder takes it for undone that the company does not know any more whether a write was done
	editForgotten            // DOCUMENT4: a document does not remember its edits
	editRenamed              // a device that repeats an edit draws a new id for it
	editEarly                // an owner acknowledges an edit before the log has it
	conflictsNotReported     // DOCUMENT5: who repeats an edit is not told what it has replaced
	staleWatchRead           // a watcher does not look how much an owner had applied that has answered
	syncedLate               // a copy is rebased before what was sent is marked synced
	guessTrusted             // a copy takes what it shows for what the cluster has, once its edit is in there

	bugEnd
)

var bugNames = [bugEnd]string{"no bug", "acknowledge early", "stale read", "forget answers", "new number on retry", "abort committed",
	"apply deposed twice", "no write-back", "no fence", "same member", "first entry not repeated", "fence of a change skipped", "removed owner counts",
	"deposed leader expires", "older token", "lease outlives its clock", "hasty leader", "no look at the clock", "flush after revoke",
	"read under a write", "eager sync", "unfenced flush", "revoked writes dropped",
	"old block lists kept", "late requests done",
	"cut before all are held", "cut after the hold", "index in an image",
	"checks left out", "home not asked", "what is over not read again", "abort after the commit", "no second look", "answer to a transaction forgotten",
	"new id for an edit on retry",
	"too old taken for undone", "edits forgotten", "new id for a repeated edit", "edit acknowledged early", "replaced and not told", "old reading believed", "rebased before it is synced", "guess trusted"}

func (b bug) String() string { return bugNames[b] }
