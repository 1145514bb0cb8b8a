package company

import (
	"fmt"
	"math"
	"slices"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

// Result is the outcome of one message of an entry. Its fields become those of the reply, and the operation determines what Size,
// Value, Token and Length mean. Its Blocks are shared with the state, and must not be changed.
type Result struct {
	Code    message.Code
	Text    string
	Address message.Addr
	Size    uint64
	Value   uint64
	Index   uint64 // the entry that first applied the request
	Txn     message.Txn
	Blocks  []message.Block
	Token   uint64
	Length  uint64
	Leases  []message.Lease // the conflicting leases; never stored
	Acks    message.Acks    // the acks setting of the allocation that was changed
	Leaf    uint64          // the number of the receipt's leaf plus one; 0 if there is none
	Data    []byte          // the report of an edit; never stored
}

// WithView returns r with the operands of v, as message.Set does for a message.
func WithView[V message.View](r Result, v V) Result {
	o := v.Operands()
	r.Size = o.Size
	r.Value = o.Value
	r.Token = o.Token
	r.Length = o.Length
	return r
}

// View returns a message with only the result's operands, from which to decode a view. It is inlined, so it does not allocate.
func (r *Result) View() *message.Message {
	return &message.Message{Size: r.Size, Value: r.Value, Token: r.Token, Length: r.Length}
}

// Answer returns the reply to m that carries the result.
func (r *Result) Answer(m *message.Message) *message.Message {
	a := new(message.Message)
	r.AnswerTo(a, m)
	return a
}

// AnswerTo writes the reply to m into a. A refusal gets its display wording here.
func (r *Result) AnswerTo(a, m *message.Message) {
	m.AnswerTo(a, r.Code, r.Text)
	if r.Code != message.Done {
		a.Text = refusal.Reword(r.Code, r.Text)
	}

	a.Address = r.Address
	a.Size = r.Size
	a.Value = r.Value
	a.Index = r.Index
	a.Txn = r.Txn
	a.Blocks = append([]message.Block(nil), r.Blocks...)
	a.Token = r.Token
	a.Length = r.Length
	a.Low = r.Leaf // in a reply, Low carries the receipt's leaf
	a.Data = r.Data
	if len(r.Leases) > 0 {
		a.Data = leasesJSON(r.Leases)
	}
}

// refuse returns a refusal. Unless its code is transient, the text is stored for deduplication. A text that an entry of format 9
// or older can produce must never change. Package refusal says why, and rewords it for display.
func refuse(code message.Code, format string, args ...any) Result {
	return Result{Code: code, Text: fmt.Sprintf(format, args...)}
}

// Applied describes the effects of one entry.
type Applied struct {
	Results       []Result          // Results[i] is for message i of the batch
	Changed       []message.Addr    // start addresses of added, removed or changed records; may have duplicates
	Log           []message.LogLine // operations that took effect, for display
	Leases        []LeaseEvent      // in order of occurrence
	Term          uint64            // the term of a new leader, if the entry records one
	Leader        message.NodeID    // that leader's node
	FreezeChanged bool              // a freeze began or ended
	Compare       bool              // the entry has a COMPARE: the owners compare their states after it
	Mapped        bool              // a mapping began, changed or ended
	Cuts          []Moment          // the company's states that the entry captured for a heap snapshot (freeze.go)
	Leaves        []ReceiptLeaf     // leaves appended to the receipt tree, in order
	Index         uint64            // the entry's index
	NoWaiter      bool              // set by the caller: no client waits here, so results may omit what only a reply needs
	Keys          []KeyChange       // in order of occurrence
	MoreKeys      bool              // Keys is incomplete, because the entry changed more keys than the watchers' feed can hold
	Weight        int               // multiplies the company's limits during the entry (PACKING4); at least 1
}

// entry is the Raft entry that is being applied.
type entry struct {
	index   uint64
	node    message.NodeID // the node that proposed the entry, which log lines show as the actor
	message int            // index in the batch of the message that is being applied
	// rules are those of the format that the entry records. They can be older than those of the entry before: just after an
	// upgrade, a new leader that has not learned of it yet still records the old format.
	rules *rules
	now   uint64 // the leader's wall clock in Unix milliseconds; 0 if the entry has no time stamp
	// serial is that of the allocations of the message that is being applied; 0 until it makes one.
	serial uint64
	*Applied
}

// operation is a company's implementation of an operation; message.Spec has the rest. It has a check, and either apply or read.
type operation struct {
	check func(Config, *message.Message) *Result // rejects what is invalid in every state: see Config.checkArguments
	apply func(*Company, *entry, *message.Message) Result
	read  func(*Company, *message.Message) *message.Message
}

// operations has a row for each operation that a company applies or reads.
var operations = [math.MaxUint8 + 1]operation{
	message.MALLOC:         {check: Config.checkMalloc, apply: (*Company).malloc},
	message.FREE:           {check: Config.checkAddress, apply: (*Company).free},
	message.WRITE:          {check: Config.checkWrite, apply: (*Company).write},
	message.CAS:            {check: Config.checkWord, apply: (*Company).cas},
	message.ADD:            {check: Config.checkWord, apply: (*Company).add},
	message.RESERVE:        {check: Config.checkTxnStep, apply: (*Company).reserve},
	message.COMMIT:         {check: Config.checkTxnStep, apply: (*Company).commit},
	message.CONFIRM:        {check: Config.checkTxnStep, apply: (*Company).confirm},
	message.ABORT:          {check: Config.checkTxnStep, apply: (*Company).abort},
	message.OUTCOME:        {check: Config.checkTxnStep, apply: (*Company).outcome},
	message.DROP:           {check: Config.checkTxnStep, apply: (*Company).drop},
	message.FINISH:         {check: Config.checkTxnStep, apply: (*Company).finish},
	message.TERM:           {check: Config.unchecked, apply: (*Company).term},
	message.COMPARE:        {check: Config.unchecked, apply: (*Company).compare},
	message.LEASE:          {check: Config.checkLease, apply: (*Company).grant},
	message.RELEASE:        {check: Config.checkRelease, apply: (*Company).release},
	message.EXPIRE:         {check: Config.checkExpire, apply: (*Company).expire},
	message.RUN:            {check: Config.checkRun, apply: (*Company).preallocate},
	message.CLAIM:          {check: Config.checkRun, apply: (*Company).claim},
	message.SETTLE:         {check: Config.checkRun, apply: (*Company).settle},
	message.CAPACITY:       {check: Config.unchecked, apply: (*Company).capacity},
	message.SNAP:           {check: Config.checkSnap, apply: (*Company).snap},
	message.CHANGE:         {check: Config.checkItems, apply: (*Company).change},
	message.PREPARE:        {check: Config.checkItems, apply: (*Company).prepare},
	message.COMMITPREPARED: {check: Config.checkTxnStep, apply: (*Company).commitPrepared},
	message.PAGEOUT:        {check: Config.checkPageOut, apply: (*Company).pageOut},
	message.REAP:           {check: Config.checkReap, apply: (*Company).reap},
	message.COMPACT:        {check: Config.unchecked, apply: (*Company).compact},
	message.MAP:            {check: Config.checkAddress, apply: (*Company).mapStep},
	message.TAG:            {check: Config.unchecked, apply: (*Company).tagStep},
	message.BATCH:          {check: Config.checkBatch, apply: (*Company).batch},

	message.GATHER:   {check: Config.checkBatch, read: (*Company).gather},
	message.READ:     {check: Config.checkRead, read: (*Company).read},
	message.DUMP:     {check: Config.checkAddress, read: (*Company).dump},
	message.TABLE:    {check: Config.unchecked, read: (*Company).table},
	message.LEASES:   {check: Config.unchecked, read: (*Company).leaseList},
	message.MAPS:     {check: Config.unchecked, read: (*Company).readMaps},
	message.TAGS:     {check: Config.unchecked, read: (*Company).readTags},
	message.LOOK:     {check: Config.checkItems, read: (*Company).look},
	message.GET:      {check: Config.checkGet, read: (*Company).get},
	message.SCAN:     {check: Config.checkItems, read: (*Company).scan},
	message.OUTBOUND: {check: Config.checkOutbound, read: (*Company).outbound},
	message.REFRESH:  {check: Config.checkItems, read: (*Company).refresh},
}

// log adds a line to the operation log that users see (not to the Raft log) for m, which took effect on size bytes at a. a is 0 if
// the operation has no address.
func (c *Company) log(e *entry, m *message.Message, a message.Addr, size uint64) {
	e.Log = append(e.Log, message.LogLine{
		Company:   c.cfg.ID,
		Index:     e.index,
		Actor:     e.node,
		Operation: m.Op.Spec().LogText,
		Address:   a,
		Size:      size,
	})
	if a != 0 {
		c.noteChange(m.Op, a) // for viewers of the heap, which show the latest operation
	}
}

// logChange is log for an m that also added, changed or removed the record at a.
func (c *Company) logChange(e *entry, m *message.Message, a message.Addr, size uint64) {
	e.Changed = append(e.Changed, a)
	c.log(e, m, a, size)
}

// maxReusedCap is the largest slice capacity that a reused Applied keeps without need.
const maxReusedCap = 1024

// reused empties a slice, and releases it if it is much larger than the previous entry needed.
func reused[T any](s []T) []T {
	if cap(s) > max(maxReusedCap, 8*len(s)) {
		return nil
	}
	return s[:0]
}

// reset prepares a for the results of n messages, reusing the memory from the previous entry.
func (a *Applied) reset(n int) {
	*a = Applied{
		Results:  slices.Grow(reused(a.Results), n)[:n],
		Changed:  reused(a.Changed),
		Log:      reused(a.Log),
		Leases:   reused(a.Leases),
		Keys:     reused(a.Keys),
		NoWaiter: a.NoWaiter,
	}
	if cap(a.Log) == 0 {
		a.Log = make([]message.LogLine, 0, n) // most messages add a line
	}
}

// Apply applies one Raft entry.
func (c *Company) Apply(index uint64, b *message.Batch) Applied {
	var a Applied
	c.ApplyTo(&a, index, b)
	return a
}

// ApplyTo applies one Raft entry and reports its effects in a, whose memory it reuses. It retains neither a nor the messages.
func (c *Company) ApplyTo(a *Applied, index uint64, b *message.Batch) {
	c.CheckFields()
	if plantedShort { // an injected bug, whose snapshots use the state from before the entry
		c.keepBefore()
	}

	// Advance the index and the clock, adopt the entry's rules for deduplication, and forget what has become too old.
	c.index = index
	c.pages.SetIndex(index)
	c.clock += min(b.Elapsed, maxElapsed)
	rules := rulesOf(b.Format)
	c.clients.keepsHistory = c.clients.keepsHistory || rules.retryHistory
	c.clients.localTexts = c.clients.localTexts || rules.localTexts
	c.clients.byClient = rules.clientTombstones
	weight := max(b.Weight, 1)
	c.clients.setWeight(weight)
	c.clients.expire(c.clock)
	c.ended.expire(c.clock) // the transactions that have ended

	a.reset(len(b.Messages))
	a.Index = index
	a.Weight = weight
	if c.freeze.until != 0 && c.clock >= c.freeze.until { // a freeze for a snapshot ends at its deadline: HOLD4
		c.freeze = writeFreeze{}
		a.FreezeChanged = true
	}

	e := &entry{index: index, node: b.Node, rules: rules, now: b.Now, Applied: a}
	for i, m := range b.Messages {
		e.message = i
		e.serial = 0
		c.applyOnce(e, m, &a.Results[i])
	}
	c.sealFields()
}

// refusedBeforeSnapshot replaces the text of a stored refusal that came from a heap snapshot, which omits it (COMPANY7).
const refusedBeforeSnapshot = "the first attempt of this request was refused, and the heap has since been restored from a snapshot, " +
	"which does not keep the reason; to try again, send the request with a new idempotency key"

// applyOnce applies m unless it is a duplicate (COMPANY6). Messages without a client ID are not deduplicated. The result is written
// directly to r because it is too large to copy from call to call.
func (c *Company) applyOnce(e *entry, m *message.Message, r *Result) {
	if m.Client == (message.ClientID{}) {
		c.execute(e, m, r)
		return
	}

	// w is the window of the client's stored replies. A client numbers its requests in m.Seq, and m.Low acknowledges the replies
	// below that number, which need not be stored any longer.
	w := c.clients.touch(m.Client, c.clock)
	c.clients.advanceLow(w, m.Low)
	if m.Seq < w.low {
		text := fmt.Sprintf("request %d of client %s is too old: the client has already acknowledged all replies below %d; nothing was changed; use a new sequence number",
			m.Seq, m.Client, w.low)
		*r = Result{Code: message.TooOld, Index: e.index, Text: text}
		return
	}

	// A retry gets the reply that the first attempt stored.
	if i, ok := w.replies.find(m.Seq); ok && !plantedTwice { // plantedTwice is an injected bug
		*r = w.replies.stored()[i].result(c.cfg.ID)
		if r.Code != message.Done && r.Text == "" {
			r.Text = refusedBeforeSnapshot
		}
		if misleadsRetry(e, m, r) {
			*r = Result{Code: message.Unsupported, Index: e.index, Text: referred}
		}
		c.restoreReport(m, r) // only for an edit of a document, whose report is not stored
		return
	}

	// Limit the replies that one client can have stored. The client may send the request again after acknowledging earlier ones.
	if m.Seq-w.low >= MaxWindow {
		text := fmt.Sprintf("request %d of client %s is at least %d ahead of its oldest outstanding request (%d); nothing was changed; wait for replies before sending more",
			m.Seq, m.Client, MaxWindow, w.low)
		*r = Result{Code: message.Busy, Index: e.index, Text: text}
		return
	}

	// Having no stored reply does not prove that the request is new: the reply may have been evicted, or lost in a recovery.
	mayBeDuplicate := c.clients.mayHaveEvicted(m, c.clock) ||
		(e.rules.lostPrepares && c.clients.evicted.MayHaveLostPrepare(m, c.clock))
	if mayBeDuplicate {
		*r = Result{Code: message.TooOld, Index: e.index, Text: evicted.Refusal}
		return
	}

	// The request is new. Its Attempt is kept with the client, so that a retry can still be recognized after an eviction.
	c.clients.noteAttempt(m.Attempt)
	c.execute(e, m, r)
	if !isTransient(r.Code) {
		c.clients.store(w, newStoredReply(c.cfg.ID, m.Seq, r))
	}
}

// isTransient reports whether a refusal changed nothing, so that the same request may succeed later and is not stored (LEASE5).
func isTransient(code message.Code) bool {
	return code == message.Retry || code == message.Leased || code == message.Fenced || code == message.Busy
}

// Deferred is the text of the Busy reply to a message.Deferrable change that does not fit.
const Deferred = "the company is full; nothing was changed; try again"

// IsDeferred reports whether a reply says that the company has deferred a change. The change may be proposed again.
func IsDeferred(a *message.Message) bool { return a.Status == message.Busy && a.Text == Deferred }

// execute applies a message that is not a duplicate, unless one of the checks that all operations share refuses it.
func (c *Company) execute(e *entry, m *message.Message, r *Result) {
	if apply := operations[m.Op].apply; apply == nil {
		*r = refuse(message.Unsupported, "company %s cannot do %s through its log; it allocates, frees and writes", c.cfg.ID, m.Op)
	} else if invalid := c.cfg.checkArguments(m); invalid != nil {
		*r = *invalid
	} else if denied := c.checkAccessOnApply(e, m); denied != nil {
		*r = *denied
	} else if held := c.checkFreeze(m); held != nil {
		*r = *held
	} else if renamed := c.checkNames(m); renamed != nil {
		*r = *renamed
	} else if c.isReferral(e, m) {
		// The client has chosen another company for an allocation. Storing this refusal sends its retries there too.
		*r = Result{Code: message.Elsewhere, Text: referred, Address: m.Blocks[0].Address}
	} else {
		// All checks have passed. First raise the counter of key versions, so that a table that is dropped and created again does
		// not repeat its versions. In the log, m.Epoch is Directory.VersionFloor, an upper bound on the versions of dropped
		// tables. A floor below the entry's index needs no action, because a new version is at least that index.
		if e.rules.versionFloor && m.Epoch >= e.index {
			c.tables.newest = max(c.tables.newest, m.Epoch)
		}
		*r = apply(c, e, m)
	}

	// A full company may ask for a retry instead of refusing for good. Unlike OutOfMemory, Busy is not stored.
	if r.Code == message.OutOfMemory && isDeferrable(e, m) {
		*r = Result{Code: message.Busy, Text: Deferred}
	}

	r.Index = e.index
	if m.Flags&message.Receipt != 0 && r.Code == message.Done {
		r.Leaf = c.addReceipt(e, m, r)
	}
}

// isDeferrable reports whether m is a transaction that a full company refuses with Busy, so that it can be retried later.
func isDeferrable(e *entry, m *message.Message) bool {
	isTxn := m.Op == message.CHANGE || m.Op == message.PREPARE
	return isTxn && m.Flags&message.Deferrable != 0 && e.rules.deferrableChanges
}

// term applies TERM, with which node m.Final announces that it leads in m.Term. The company keeps the highest term, so that it can
// refuse the decisions of earlier leaders (checkTerm).
func (c *Company) term(e *entry, m *message.Message) Result {
	if m.Term > c.leader.term {
		c.leader = leaderInfo{term: m.Term, node: m.Final, index: e.index}
		e.Term, e.Leader = m.Term, m.Final
		c.log(e, m, 0, 0)
	}
	return Result{Value: c.leader.term}
}
