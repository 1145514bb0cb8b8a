package company

import "dmalloc/message"

// rules are the switches by which log entries of different data formats are applied differently. This file is the only one in the
// package that compares formats.
//
// An entry records its format, and that alone selects its rules. New entries have the latest format, or the previous one during a
// rolling upgrade. The older rules serve replay: an entry must have the effect that it had when it was acknowledged, also on an
// owner that receives it long afterward. So the rules of a released format never change, and no switch is ever removed.
//
// Each switch is true in the latest format. Its comment states the rule, and then what happens without it.
type rules struct {
	// Format 6.

	// namedAllocations: the data of a MALLOC or COMMIT is the allocation's name. Before, it was ignored.
	namedAllocations bool
	// keysLimitAllocations: allocations get only the capacity that the keys leave. Before, keys cost nothing.
	keysLimitAllocations bool
	// keysLimitChanges: a change of keys must fit with its keys, and a full company has a reserve (KEYS1 to KEYS4). Before, only the
	// values had to fit, and there was no reserve.
	keysLimitChanges bool
	// capacityExcludesReserve: CAPACITY is not raised by the pages in the reserve. Before, it was at least all pages in use.
	capacityExcludesReserve bool
	// rangeLocks: a PREPARE that only locks a range of keys is always granted. Before, other prepared changes could refuse it.
	rangeLocks bool
	// placementGenerations: a CHANGE that sets a placement record for another generation is refused. Before, it was applied.
	placementGenerations bool
	// editHashes: the stored reply to a keyed edit has the document's hash. Before, it had none.
	editHashes bool
	// keyChunks: a heap snapshot has the keys as a separate tree. Before, they were inline, which gives another root hash.
	keyChunks bool
	// files: MAP has the steps MapCreate and MapChange. Before, they were refused as unknown.
	files bool
	// existingVersion: a check for message.ExistingVersion accepts any version of a key. Before, it was an ordinary number.
	existingVersion bool
	// commitVersion: the reply to COMMITPREPARED has the newest version that it wrote. Before, it had 0.
	commitVersion bool
	// workBudget: a request, and an entry, may cause only so much work (BUDGET1). Before, there was no limit.
	workBudget bool

	// Format 7.

	// retryHistory: the company starts to keep the records of history.go, and never stops, whatever the format of later entries.
	// Before, it evicted replies without a trace.
	retryHistory bool
	// freeByName: the data of a FREE is the name that the allocation must have. Before, it was ignored.
	freeByName bool
	// acceptedLosses: MapAccept sets Mapping.Accepted. Before, it stayed 0.
	acceptedLosses bool
	// deferrableChanges: a full company answers a message.Deferrable transaction with Busy. Before, it stored OutOfMemory.
	deferrableChanges bool

	// Format 8.

	// clientTombstones: an evicted client that has stated no Attempt leaves a tombstone for its ID (EVICTED6). Before, it left none.
	// It still matters: a heap snapshot omits the Attempts, so all clients of a restored company are such clients.
	clientTombstones bool
	// lostPrepares: a recovered company refuses the retry of a keyed PREPARE or allocation that it may have lost. Before, it
	// applied the retry.
	lostPrepares bool
	// versionFloor: the Epoch of a message raises the counter of key versions. Before, it was ignored.
	versionFloor bool
	// referrals: an allocation that names another company is answered with Elsewhere. Before, it was served here.
	referrals bool
	// locksBeyondReserve: a full company accepts locks and the notes of pagers (KEYS5). Before, they were ordinary keys.
	locksBeyondReserve bool
	// editsWithinReserve: an edit that only grows the history loses its exemption while the reserve is exceeded. Before, it kept it.
	editsWithinReserve bool
	// crossReserve: one change may cross the end of the reserve (KEYS3). Before, all of its values had to fit.
	crossReserve bool
	// largePreparedBlocks: a PREPARE may allocate or free a block of any size. Before, the limit was maxPreparedBlock.
	largePreparedBlocks bool
	// largeWork: a request may cause largeRequestWork. Before, the limit was baseRequestWork.
	largeWork bool
	// largeParts: a PREPARE may have message.MaxTxBytes once its updates are resolved. Before, the limit was message.MaxData.
	largeParts bool
	// freeRunBlocks: a transaction can free an open block of a run, as FREE does. Before, it took the block for any allocation.
	freeRunBlocks bool
	// locksKeepRunBlocks: a block of a run stays open while a prepared transaction has locked it. Before, it could be closed.
	locksKeepRunBlocks bool
	// scratchMappings: MapCreate keeps File.Reserve, which makes the mapping the heap of a job. Before, it was ignored.
	scratchMappings bool

	// Format 9.

	// sparseMappings: MapCreate keeps File.Span and File.Job. Before, they were ignored.
	sparseMappings bool
	// accessOnApply: the company checks the access to protected memory. Before, entries had no caller, and the leader checked it.
	accessOnApply bool
	// weightedParts: the limit of largeParts is message.MaxPartBytes instead.
	weightedParts bool

	// Format 10.

	// localTexts: from this entry on, whatever the format of later ones, checksums and heap snapshots omit the texts of stored
	// refusals (COMPANY7). Before, they included them, so all owners had to word a refusal alike.
	localTexts bool
	// serials: a new allocation gets a serial (SERIAL1). Before, it had none.
	serials bool
	// leaderTimesLocks: only the leader's REAP removes an expired lock. Before, a lock expired at a wall-clock deadline, like any key.
	leaderTimesLocks bool
	// spareBlocks: a RESERVE gets space for the spare blocks that it asks for. Before, its token was ignored.
	spareBlocks bool
}

// rulesByFormat is computed once, so that an entry only needs a pointer to its rules.
var rulesByFormat = func() (all [message.LatestFormat + 1]rules) {
	for format := range all {
		all[format] = rules{
			namedAllocations:        format >= 6,
			keysLimitAllocations:    format >= 6,
			keysLimitChanges:        format >= 6,
			capacityExcludesReserve: format >= 6,
			rangeLocks:              format >= 6,
			placementGenerations:    format >= 6,
			editHashes:              format >= 6,
			keyChunks:               format >= 6,
			files:                   format >= 6,
			existingVersion:         format >= 6,
			commitVersion:           format >= 6,
			workBudget:              format >= 6,

			retryHistory:      format >= 7,
			freeByName:        format >= 7,
			acceptedLosses:    format >= 7,
			deferrableChanges: format >= 7,

			clientTombstones:    format >= 8,
			lostPrepares:        format >= 8,
			versionFloor:        format >= 8,
			referrals:           format >= 8,
			locksBeyondReserve:  format >= 8,
			editsWithinReserve:  format >= 8,
			crossReserve:        format >= 8,
			largePreparedBlocks: format >= 8,
			largeWork:           format >= 8,
			largeParts:          format >= 8,
			freeRunBlocks:       format >= 8,
			locksKeepRunBlocks:  format >= 8,
			scratchMappings:     format >= 8,

			sparseMappings: format >= 9,
			accessOnApply:  format >= 9,
			weightedParts:  format >= 9,

			localTexts:       format >= 10,
			serials:          format >= 10,
			leaderTimesLocks: format >= 10,
			spareBlocks:      format >= 10,
		}
	}
	return all
}()

// rulesOf returns the rules of a data format. Entries from before format 6 record 0, and all have the same rules.
func rulesOf(format int) *rules { return &rulesByFormat[min(format, message.LatestFormat)] }

// latestRules are the rules for everything that has no entry, such as reads and figures.
var latestRules = rulesOf(message.LatestFormat)

// partBytes returns how long the encoded items of a prepared transaction may be.
func (r *rules) partBytes() int {
	switch {
	case r.weightedParts:
		return message.MaxPartBytes
	case r.largeParts:
		return message.MaxTxBytes
	}
	return message.MaxData
}
