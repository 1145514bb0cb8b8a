package sim

import (
	"slices"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// bank is the transaction workload. Each company has two accounts, a word and a key, and clients transfer money between them.
// Transactions over several companies use two-phase commit, with one participant, the home, as the commit point.
//
//	bankTxn: read ─▶ PREPARE the others ─▶ CHANGE (decide) at the home ─▶ COMMITPREPARED the others ─▶ FINISH
//	          └─ meets a prepared transaction ─▶ LOOK at its home ─▶ use the value, or COMMITPREPARED and read again
//
// The transactions are in txn.go. An item is one check or change within a CHANGE request.
type bank struct {
	accounts []*account
	history  []history.LedgerTxn
	unknown  int      // transactions with an unknown outcome
	begun    int      // transactions started
	last     struct { // the last transfer
		from, to int
		n        uint64
	}
	txns map[message.Txn]bool // the bank's transaction IDs, for the story
}

// account is a balance, stored in a word at an address or in the value of a key.
type account struct {
	number  int // its index in bank.accounts
	company message.CompanyID
	at      message.Addr // of a word; 0 if the account is a key
	key     []byte
}

const (
	initialBalance = 1000 // of each account

	// Limits that keep the serializability check fast.
	maxTxns        = 60
	maxUnknownTxns = 5
)

// openBank creates the accounts, before the faults start and before other allocations take the space. It reports whether the
// history can continue.
func (w *world) openBank() bool {
	w.bank = &bank{txns: map[message.Txn]bool{}}
	// Invent a previous transfer, from account 0 to account 1, because the first transaction may already reverse the last one.
	w.bank.last.to = 1
	w.bank.last.n = 1
	if w.faults&Bank == 0 {
		return true
	}

	s := w.newSession("the bank's setup client")
	pending := len(w.plan.Companies) - 1 // company 0 is the directory
	for id := message.CompanyID(1); int(id) < len(w.plan.Companies); id++ {
		m := message.New(message.MALLOC)
		m.Size = 8
		s.do(id, m, noTimeout, func(a *message.Message, _ bool) {
			// With shared set, clients do not read or write it as an allocation of their own.
			w.addAllocation(&allocation{name: "an account", size: 8, at: a.Address, blocks: a.Blocks, shared: true})
			word := &account{number: len(w.bank.accounts), company: id, at: a.Address}
			key := &account{number: word.number + 1, company: id, key: []byte{'k', byte(id)}}
			w.bank.accounts = append(w.bank.accounts, word, key)

			deposit := withItems(message.CHANGE, word.set(0, initialBalance), key.set(0, initialBalance)) // both start from 0
			s.do(id, deposit, noTimeout, func(a *message.Message, _ bool) {
				if a.Status != message.Done {
					w.fail("SIM9", aboutBank, "cannot open the accounts in company %s: %s", id, a.Text)
				}
				pending--
			})
		})
	}
	return w.run(func() bool { return pending == 0 })
}

// closeBank removes the keys. The words are freed with the other allocations.
func (w *world) closeBank(c *client) {
	for _, x := range w.bank.accounts {
		if x.at == 0 { // the account is a key
			c.dropKeys(x.company, c.begin(nil), x.key)
		}
	}
}

// set returns the item that adds delta to an account that was read with the given balance. A word needs only delta, whereas a
// key is overwritten with the sum.
func (x *account) set(balance, delta uint64) message.Item {
	if x.at != 0 {
		return message.Item{Kind: message.AddWord, Address: x.at, Value: delta}
	}
	return message.Item{Kind: message.SetKey, Key: x.key, Data: encodeWord(balance + delta)}
}

// check returns the item that verifies that an account is unchanged since it was read: a word by its bytes, and a key by its
// version.
func (x *account) check(balance, version uint64) message.Item {
	if x.at != 0 {
		return message.Item{Kind: message.CheckBytes, Address: x.at, Size: 8, Data: encodeWord(balance)}
	}
	return message.Item{Kind: message.CheckKey, Key: x.key, Value: version}
}

// read returns the request that reads the account's balance.
func (x *account) read() *message.Message {
	if x.at != 0 {
		m := readWord()
		m.Address = x.at
		return m
	}
	return getKey(x.key)
}

// concerns reports whether a message is about the bank. It is used only to filter the story.
func (b *bank) concerns(m *message.Message) bool {
	switch m.Op {
	case message.CHANGE, message.PREPARE, message.COMMITPREPARED, message.LOOK, message.GET:
		return true
	}
	if b.txns[m.Txn] {
		return true
	}
	isTarget := func(x *account) bool { return x.at != 0 && x.at == m.Address }
	return m.Op == message.READ && slices.ContainsFunc(b.accounts, isTarget)
}

// checkBank checks that the transactions are strictly serializable (SIM15).
func (w *world) checkBank() {
	b := w.bank
	if len(b.history) == 0 {
		return
	}
	if got := history.CheckLedger(b.history, initialBalance, checkTimeout); got != history.Legal {
		w.fail("SIM15", aboutBank, "the %d transactions are not strictly serializable: %s", len(b.history), got)
	}
}
