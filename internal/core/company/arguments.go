package company

import (
	"dmalloc/message"
)

// Precheck refuses a message that its company would refuse in every state, before it costs an entry. nil means that the message may
// proceed. It knows no state on purpose: an earlier attempt of the same request may be on its way through the log, and its client
// would take a refusal for the outcome of both.
func Precheck(m *message.Message) *message.Message {
	cfg := Config{ID: m.Company}.WithDefaults()
	if invalid := cfg.checkArguments(m); invalid != nil {
		return invalid.Answer(m)
	}
	return nil
}

// checkArguments runs the operation's stateless check. Precheck calls it, and so does each owner when it applies an entry, so all of
// them must refuse the same messages.
func (f Config) checkArguments(m *message.Message) *Result {
	if check := operations[m.Op].check; check != nil {
		return check(f, m)
	}
	return nil
}

// unchecked is the check of an operation that accepts any arguments, or validates them itself.
func (Config) unchecked(*message.Message) *Result { return nil }

func (Config) checkMalloc(m *message.Message) *Result {
	if m.Size == 0 {
		return wrong("0 bytes cannot be allocated; ask for at least 1")
	}
	return checkAllocation(m)
}

func (f Config) checkWrite(m *message.Message) *Result {
	if n := len(m.Data); n == 0 || n > message.MaxData || uint64(n) != m.Size {
		return wrong("a write at %s of size %d carries %d bytes; carry as many as the size says, 1 to %d",
			m.Address, m.Size, n, message.MaxData)
	}
	return f.checkAddress(m)
}

func (f Config) checkRead(m *message.Message) *Result {
	limit := uint64(message.MaxData)
	if m.CatchUpRequest().Since != 0 && m.Token == 0 { // with a token, it is a lease holder's ordinary read
		limit = message.WindowSize
	}
	if m.Size == 0 || m.Size > limit {
		return wrong("cannot read %d bytes at %s: the size of one read must be between 1 and %d",
			m.Size, m.Address, limit)
	}
	return f.checkAddress(m)
}

// checkWord validates a CAS or an ADD.
func (f Config) checkWord(m *message.Message) *Result {
	if m.Address%8 != 0 {
		return wrong("%s works on the 8 bytes at an address that is a multiple of 8; %s is none", m.Op, m.Address)
	}
	return f.checkAddress(m)
}

func (Config) checkGet(m *message.Message) *Result {
	if n := len(m.Data); n == 0 || n > message.MaxKey {
		return wrong("the key is %d bytes long, but must be between 1 and %d", n, message.MaxKey)
	}
	return nil
}

// checkRelease requires a RELEASE to name either one lease, in Token, or a node and its session, in Final and Value.
func (Config) checkRelease(m *message.Message) *Result {
	namesSession := m.Final != message.NoNode && m.Value != 0
	if m.Token == 0 && !namesSession {
		return wrong("RELEASE names no lease: say its token, or a node and its session for all of them")
	}
	return nil
}

func (Config) checkExpire(m *message.Message) *Result {
	if m.Token == 0 {
		return wrong("EXPIRE names no lease: say its token")
	}
	return nil
}

// checkSnap validates a SNAP: Value is the step, Token identifies the freeze, and Length limits its duration in milliseconds.
func (Config) checkSnap(m *message.Message) *Result {
	knownStep := m.Value >= message.SnapHold && m.Value <= message.SnapRelease
	if m.Token == 0 || !knownStep || m.Length > message.MaxLease {
		return wrong("SNAP of company %s says step %d of the hold %d, for %d ms; steps are %d to %d, a hold has a number, and lasts for %d ms at most",
			m.Company, m.Value, m.Token, m.Length, message.SnapHold, message.SnapRelease, message.MaxLease)
	}
	return nil
}

// checkPageOut validates a PAGEOUT, with which a leader writes its cached documents to the log, and reserves versions for later
// changes (live.go).
func (Config) checkPageOut(m *message.Message) *Result {
	if _, err := message.ParseFeedRows(m.Data); err != nil || m.PageOutRequest().Reserve > MaxAhead {
		return wrong("PAGEOUT of company %s has rows that cannot be read, or asks for %d versions; up to %d are possible",
			m.Company, m.PageOutRequest().Reserve, MaxAhead)
	}
	return nil
}

// wrong returns a refusal with the code InvalidArgument. As with refuse, the text must never change.
func wrong(format string, args ...any) *Result {
	r := refuse(message.InvalidArgument, format, args...)
	return &r
}

// checkAllocation refuses an allocation that is larger than a window or has an invalid acks setting.
func checkAllocation(m *message.Message) *Result {
	if !m.Acks().Valid() { // the setting is in m.Length
		return wrong("an allocation whose changes are acknowledged in way %d; %d is the majority, %d all owners, 0 what the cluster is set to",
			m.Length, message.AcksMajority, message.AcksAll)
	}
	if m.Size > message.WindowSize {
		return wrong("%s cannot be allocated; a company has addresses for %s",
			message.SizeText(m.Size), message.SizeText(message.WindowSize))
	}
	return nil
}

// contains reports whether a is an allocatable address of the company.
func (f Config) contains(a message.Addr) bool { return a >= f.firstAddr() && a < f.Limit }

func (f Config) checkAddress(m *message.Message) *Result {
	if f.contains(m.Address) {
		return nil
	}
	r := refuse(message.NotAllocated, "%s is in no allocation: those of company %s lie from %s to %s; list them with t",
		m.Address, f.ID, f.firstAddr(), f.Limit-1)
	return &r
}

// checkLease validates a LEASE: the holder (Final) and its session (Value), the duration (Length), the mode and the address.
func (f Config) checkLease(m *message.Message) *Result {
	switch {
	case m.Final >= message.MaxNodes || m.Value == 0:
		return wrong("a lease at %s for node %s in session %d: only a node can hold one, in the session that it is in",
			m.Address, m.Final, m.Value)
	case m.Length > message.MaxLease:
		return wrong("a lease of %d ms at %s; at most %d are possible", m.Length, m.Address, message.MaxLease)
	case m.Flags&(message.Exclusive|message.WriteBack) == message.WriteBack: // WriteBack without Exclusive
		return wrong("a lease at %s to read with write-back; ask for one to write", m.Address)
	}
	return f.checkAddress(m)
}

// checkTxnStep validates a step of a two-phase commit: of an allocation that spans companies, or of a prepared transaction.
func (f Config) checkTxnStep(m *message.Message) *Result {
	if m.Txn.IsZero() {
		return wrong("%s names no transaction", m.Op)
	}

	switch m.Op {
	case message.RESERVE:
		if m.Size == 0 {
			return wrong("0 bytes cannot be reserved for transaction %s; ask for at least 1", m.Txn)
		}
		if home := m.ReserveRequest().Home; home == 0 || home > message.MaxCompany {
			return wrong("company %d cannot be the home of what company %s reserves for transaction %s; name one of 1 to %d",
				home, f.ID, m.Txn, message.MaxCompany)
		}
		return checkAllocation(m)
	case message.CONFIRM:
		if m.Address == 0 {
			return wrong("CONFIRM of transaction %s does not name the address of the allocation", m.Txn)
		}
	case message.COMMIT:
		return f.checkCommit(m)
	}
	return nil
}

// checkCommit validates the blocks of a COMMIT: whole pages in all but the last, one block per company, and no overflow.
// A block's Behind is the address at which its company has reserved it.
func (f Config) checkCommit(m *message.Message) *Result {
	q := m.CommitRequest()
	if n := len(m.Blocks); n == 0 || n >= message.MaxBlocks {
		return wrong("transaction %s names %d blocks besides the home's; 1 to %d are possible", m.Txn, n, message.MaxBlocks-1)
	}
	if q.HomeSize == 0 || q.HomeSize%message.PageSize != 0 || q.HomeSize > message.WindowSize {
		return wrong("transaction %s has a home block of %d bytes; it takes whole pages of %d", m.Txn, q.HomeSize, message.PageSize)
	}

	seen := map[message.CompanyID]bool{f.ID: true}
	sum := q.HomeSize
	for i, b := range m.Blocks {
		if seen[b.Company] || b.Company == 0 || b.Company > message.MaxCompany {
			return wrong("transaction %s has block %d in company %s; each block takes a company of its own, 1 to %d",
				m.Txn, i+1, b.Company, message.MaxCompany)
		}
		seen[b.Company] = true

		isLast := i == len(m.Blocks)-1
		wholePages := b.Size%message.PageSize == 0
		if b.Size == 0 || b.Size > message.WindowSize || (!wholePages && !isLast) {
			return wrong("transaction %s has %d bytes in block %d; all but the last take whole pages of %d",
				m.Txn, b.Size, i+1, message.PageSize)
		}
		if b.Behind == 0 || b.Behind%message.Alignment != 0 {
			return wrong("transaction %s has block %d behind %s; name the address that RESERVE answered", m.Txn, i+1, b.Behind)
		}
		sum += b.Size
	}

	if sum != q.Size {
		return wrong("transaction %s allocates %d bytes but its blocks hold %d", m.Txn, q.Size, sum)
	}
	return checkAllocation(m)
}
