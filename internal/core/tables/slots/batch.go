package slots

import (
	"cmp"
	"errors"

	"dmalloc/message"
)

// batch is one transaction of a move, committed in two phases. The source prepares it. The target is its home, which means that
// the target records whether it has committed:
//
//	OUTBOUND        source  finds the end of a range that has a batch's worth of keys
//	PREPARE         source  prepares, which locks the range; writers of its keys wait from here on
//	OUTBOUND        source  reads the keys, once earlier transactions have released them
//	CHANGE          target  stores the keys and the new record, and so commits the transaction
//	COMMITPREPARED  source  commits: stores the new record and removes the keys; the writers are redirected
//	FINISH          target  forgets the decision
//
// In this file, x is the entry that the moving slots have before the batch. x.move is the rank of the move that wrote it, and
// x.owner has the slots' keys. If x.target is not 0, the slots are divided: that company has the keys at the positions
// [x.from, x.before). End is the position after all keys. A move from company A to B changes the entry like this:
//
//	                       owner  target  from, before
//	before the move        A      0
//	after a batch up to p  A      B       "", p
//	after the last batch   B      0
//
// If the move is cancelled after that batch, the keys return from B to A, again in ascending order:
//
//	after a batch up to q  A      B       q, p
//	after the last batch   A      0
//
// b.source and b.target always name the direction in which keys travel now. So in this cancellation, x.target is b.source.
type batch struct {
	*Mover
	move *message.SlotMove

	// These adapt from one attempt to the next.
	maxKeys, maxBytes uint64 // the limits of the batch; fetch halves them if the locked range has grown too large
	patience          int    // how many times fetch asks for keys that other transactions still hold

	// These belong to the current attempt.
	source, target side    // what each company stored when load read it: its record and its marker
	known          *Record // the newest entries of the directory and both companies

	// These are the result.
	committed   bool   // the target has committed, so the caller starts a new batch
	keys, bytes uint64 // what the batch has moved
}

func (mv *Mover) newBatch() *batch {
	return &batch{
		Mover:    mv,
		move:     mv.Table.Move,
		maxKeys:  cmp.Or(mv.BatchKeys, batchKeys),
		maxBytes: batchBytes,
		patience: firstPatience,
	}
}

// run makes one attempt at the batch. After errAgain, the caller calls it again. done reports that it found nothing left to move,
// so even the batch that moves the last keys returns false, and the next one returns true.
func (b *batch) run() (done bool, err error) {
	if err := b.load(); err != nil {
		return false, err
	}
	x := b.known.slots[b.move.Slots[0]] // all slots of a move have the same entry
	if x.move > rank(b.move) {          // a later move, or the cancellation of this one, has reached the records (SLOTS5)
		return false, b.stale()
	}

	// A company's record can be outdated after a recovery, or if another mover ran between the two reads. Repair it first.
	for _, s := range []side{b.source, b.target} {
		if !s.record.sameShare(b.known, s.id) { // its record gives it other keys than the newest entries do
			err := b.adopt(s, b.known)          // stores the newest entries in it
			return false, cmp.Or(err, errAgain) // even after a successful repair, the records must be read again
		}
	}

	from, limit, left := b.remaining(x)
	switch {
	case !left && x.move == rank(b.move): // the records say that this move is complete
		return true, nil
	case !left:
		// A cancellation has nothing to bring back. An empty batch still stores its rank, which stops the movers of the move.
		return false, b.transfer(x, End, End)
	}
	before, err := b.plan(x, from, limit)
	if err != nil {
		return false, err
	}
	return false, b.transfer(x, from, before)
}

// load reads the records of both companies, and then checks in the directory that the move is still the current one. If a restore
// follows that check, the target refuses the batch (SLOTS6).
func (b *batch) load() (err error) {
	from, to := b.move.From, b.move.To
	if b.move.Cancelled {
		from, to = to, from
	}
	b.source, err = b.read(from)
	if err != nil {
		return err
	}
	b.target, err = b.read(to)
	if err != nil {
		return err
	}

	t, err := b.confirm(b.source, b.target) // the table as the directory defines it now
	if err != nil {
		return err
	}
	if !t.Move.Equal(b.move) {
		return b.stale()
	}
	b.known = recordOf(t).merge(b.source.record).merge(b.target.record)
	return nil
}

func (b *batch) stale() error {
	return message.Errorf(message.Stale, "move %d of table %s has ended or changed; read the directory again", b.move.ID, b.Table.Name)
}

// remaining returns the positions [from, limit) whose keys are still in the source, given the entry of the moving slots. left is
// false if there are none.
func (b *batch) remaining(x entry) (from, limit Position, left bool) {
	switch {
	case x.target == 0: // the slots are entirely in one company
		return "", End, x.owner == b.source.id
	case b.move.Cancelled && x.owner == b.target.id: // only the range that the cancelled move had transferred must return
		return x.from, x.before, true
	}
	// The keys up to x.before have already reached the target. That also holds while a cancellation returns whole slots, because
	// the move had transferred all their keys.
	return x.before, End, true
}

// advance returns the entry of the moving slots after the keys up to a position have reached the target.
func (b *batch) advance(x entry, before Position) entry {
	// Start with the entry for a finished move. The switch below divides the slots if keys remain in the source.
	next := entry{move: rank(b.move), batch: 1, owner: b.target.id} // batch counts the batches of one move
	if x.move == next.move {
		next.batch = x.batch + 1
	}
	_, limit, _ := b.remaining(x)
	switch {
	case before == End || before == limit: // all keys have arrived
	case limit != End: // a cancellation shrinks the range that the move had filled
		next.target = b.source.id
		next.from = before
		next.before = limit
	default: // the source stays the owner, and the target has the keys up to before
		next.owner = b.source.id
		next.target = b.target.id
		next.before = before
	}
	return next
}

// plan asks the source where the next batch ends. The batch begins at from, and ends at limit at the latest.
func (b *batch) plan(x entry, from, limit Position) (Position, error) {
	m := message.New(message.OUTBOUND)
	message.Set(m, message.OutboundRequest{MaxKeys: b.maxKeys, MaxBytes: b.maxBytes})
	// The source tells which keys will leave from a proposed record, so send the one that it will have at the end of the move.
	final := b.known.with(b.move, b.advance(x, limit))
	m.Data = b.replace(b.source, final, 0)               // the items that store a record; with 0, the company chooses its version
	m.Data = appendRanges(m.Data, b.prefix, from, limit) // the items that name the keys to move

	a, err := b.call(b.source.id, m)
	switch {
	case err != nil:
		return "", err
	case len(a.Data) == 0: // all remaining keys fit into the batch
		return limit, nil
	case !Placed(a.Data): // the reply must be a key that belongs to a slot
		return "", message.Errorf(message.Internal, "company %s named an invalid end for a batch of keys", b.source.id)
	}
	return PositionOf(a.Data), nil
}

// transfer moves the keys at the positions [from, before).
func (b *batch) transfer(x entry, from, before Position) error {
	next := b.known.with(b.move, b.advance(x, before)) // the record that both companies have after this batch
	txn := b.Cluster.NewTxn()

	prepare := message.New(message.PREPARE)
	prepare.Txn = txn
	prepare.Value = uint64(b.target.id) // the transaction's home
	prepare.Data = b.replace(b.source, next, 0)
	prepare.Data = appendRanges(prepare.Data, b.prefix, from, before)
	a, err := b.call(b.source.id, prepare)
	if a != nil && err != nil { // a is nil only if no reply came
		return err // refused, so nothing is locked
	}
	// If no reply came, the source may have prepared all the same. So after that failure too, call Resolve, which ends the
	// transaction in the source as the target decides.
	if err == nil {
		err = b.commit(txn, next)
	}
	if err != nil {
		b.Cluster.Resolve(txn, b.target.id, b.source.id)
		return err
	}
	b.committed = true

	// The target has committed. Tell the source, and then let the target forget the decision.
	steps := []struct {
		op      message.Op
		company message.CompanyID
	}{
		{message.COMMITPREPARED, b.source.id},
		{message.FINISH, b.target.id},
	}
	for _, step := range steps {
		m := message.New(step.op)
		m.Txn = txn
		_, err := b.call(step.company, m)
		// A source that was recovered meanwhile has lost the prepared transaction. The next batch repairs its record.
		if err != nil && message.CodeOf(err) != message.NotAllocated {
			b.Cluster.Resolve(txn, b.target.id, b.source.id)
			return err
		}
	}
	return nil
}

// commit copies the locked keys to the target, which commits the transaction.
func (b *batch) commit(txn message.Txn, next *Record) error {
	a, err := b.fetch(txn)
	if err != nil {
		return err
	}
	fetched := a.OutboundReply()

	m := message.New(message.CHANGE)
	m.Txn = txn
	m.Index = b.target.index                           // aborts the change after a restore or a recovery of the target
	m.Blocks = []message.Block{{Company: b.source.id}} // the companies that have prepared the transaction
	// Newest is the highest version that the source has used. The record's version raises the target's counter to at least that,
	// so that the moved keys' later versions are greater (SLOTS3). It must also exceed the version of the record that it replaces.
	m.Data = b.replace(b.target, next, max(fetched.Newest, b.target.version+1))
	// A read-only namespace must be read-only in its new company too.
	if b.source.marker == MarkerReadOnly && b.target.marker == 0 {
		marker := message.Item{Kind: message.SetKey, Key: MarkerKey(b.prefix), Value: MarkerReadOnly}
		m.Data = message.AppendItem(m.Data, &marker)
	}
	m.Data = append(m.Data, a.Data...) // the keys, which the source has encoded as SetKey items
	b.keys = fetched.Keys
	b.bytes = fetched.Bytes

	_, err = b.call(b.target.id, m)
	if message.CodeOf(err) == message.OutOfMemory && !message.IsNodeFull(err) {
		return message.Errorf(message.OutOfMemory,
			"cannot move more keys of %s: company %s is full; free some space in it (`companies` shows its usage)",
			b.Table.Name, b.target.id)
	}
	return err
}

// fetch reads the keys that a transaction has locked. While earlier transactions still hold some of them, the source replies
// Conflict, and fetch asks again, up to b.patience times. It returns errAgain if the batch must start over.
func (b *batch) fetch(txn message.Txn) (*message.Message, error) {
	for n := 1; ; n++ {
		m := message.New(message.OUTBOUND)
		m.Txn = txn
		a, err := b.call(b.source.id, m)
		// call reports both Conflict and Aborted as errAgain. Only after a Conflict is it worth asking again.
		switch {
		case message.CodeOf(err) == message.OutOfBounds: // writers have filled the range since it was planned
			b.maxKeys = max(b.maxKeys/2, 1)
			b.maxBytes = b.maxBytes / 2
			return nil, errAgain
		case !errors.Is(err, errAgain) || a.Status == message.Aborted: // success, or any failure but Conflict
			return a, err
		case n == b.patience: // the other transaction's client may be dead, and writers should not wait for it too
			b.patience = min(2*b.patience, 16*firstPatience)
			return nil, errAgain
		}
		if err := b.Cluster.Pause(n); err != nil {
			return nil, err
		}
	}
}
