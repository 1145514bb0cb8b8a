package sim

// bugSearch says how to look for a planted bug. Only the given fault classes are enabled or, if there are none, those that each
// seed chooses. seeds is the number of seeds to try, at least five times as many as it takes.
type bugSearch struct {
	faults Faults
	seeds  uint64
}

var bugSearches = map[bug]bugSearch{
	noWriteBack:          {Loss | Tail | SlowSync | Death, 600},
	termOnce:             {Leases | Proposals | Elections, 300},
	skipFence:            {Members | Loss | Tail | Crash, 300},
	removedCounts:        {Join | Leave | Replace | Crash | Near | Cut, 600},
	deposedExpires:       {Leases | Deposed | Elections | Loss | Lag, 600},
	olderToken:           {Leases | Back | Pause | Twice, 600},
	leaseOutlivesClock:   {Leases | Pause | Drift, 600},
	hastyLeader:          {Leases | Deposed | Elections | Loss | Lag, 300},
	noClockCheck:         {Leases | Pause, 600},
	flushAfterRevoke:     {Leases | Back | Tail | Loss | Pause, 300},
	readUnderWrite:       {Leases | Tail, 1000},
	eagerSync:            {Leases | Back, 600},
	unfencedFlush:        {Leases | Back | Pause | Twice, 1000},
	revokeDrops:          {Leases | Back, 300},
	staleBlockLists:      {Wide, 300},
	doneLate:             {Pause | Impatient, 300},
	cutEarly:             {Snaps | Loss | Tail, 300},
	cutLate:              {Snaps | Loss | Tail | Elections, 600},
	indexInSnapshot:      {Snaps, 100},
	checksLeftOut:        {Bank, 300},
	homeNotAsked:         {Bank | Loss | Tail | Death, 300},
	noRereadAfterFinish:  {Bank | Loss | Twice | Tail, 1000},
	abortDecided:         {Bank | Loss | Tail | Death, 600},
	validatesOnce:        {Bank | Loss, 1200},
	forgetChange:         {Bank | Loss | Tail, 300},
	newEditOnRetry:       {Edits, 300},
	tooOldRefused:        {Leases | Loss | Tail | Twice, 1700},
	editForgotten:        {Documents | Loss | Tail, 300},
	editRenamed:          {Documents | Loss | Tail, 300},
	editEarly:            {Documents, 300},
	conflictsNotReported: {Documents | Loss | Tail, 300},
	staleWatchRead:       {Documents | Loss | Tail | Lag, 300},
	syncedLate:           {Documents, 300},
	guessTrusted:         {Documents, 300},
}

// expectedInvariant names the invariant that must detect a bug, for the bugs that were planted to test one.
var expectedInvariant = map[bug]string{tooOldRefused: "SIM2", editForgotten: "SIM17", editRenamed: "SIM17", editEarly: "SIM18", conflictsNotReported: "SIM18", staleWatchRead: "SIM19", guessTrusted: "SIM20"}

// findBug looks for a history that fails with the planted bug and passes without it.
func findBug(b bug) (Result, bool) {
	h, ok := bugSearches[b]
	if !ok {
		h.seeds = 600
	}
	for seed := range h.seeds {
		c := Config{Seed: seed, planted: b}
		if h.faults != 0 {
			c.with, c.Without = h.faults, allFaults&^h.faults
		}
		if r := play(c); r.Failed() {
			c.planted = noBug
			return r, !play(c).Failed()
		}
	}
	return Result{}, false
}
