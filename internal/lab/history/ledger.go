package history

import (
	"time"

	"github.com/anishathalye/porcupine"
)

// This file checks workloads that move money between accounts in transactions.
//
//	BANK1  Some order of the transactions agrees with real time and explains all that they read. An acknowledged transaction
//	    appears in that order exactly once, and an unanswered one at most once (CheckLedger).
//
// CheckLedger searches, so it suits histories of some dozens of transactions.

// MaxAccounts is the number of accounts that CheckLedger supports.
const MaxAccounts = 10

// Balances has an amount for each account. Amounts wrap around, so adding -n withdraws n.
type Balances [MaxAccounts]uint64

// LedgerTxn is what one transaction read and changed.
type LedgerTxn struct {
	Read         [MaxAccounts]bool // the accounts that it read
	Saw          Balances          // what it found in them
	Add          Balances          // what it added to each account
	Call, Return int64             // Return is history.Forever if the outcome is unknown
}

// CheckLedger returns the verdict on BANK1, strict serializability, for accounts that each began with the given deposit.
func CheckLedger(txns []LedgerTxn, deposit uint64, limit time.Duration) porcupine.CheckResult {
	var first Balances
	for i := range first {
		first[i] = deposit
	}

	ops := make([]porcupine.Operation, len(txns))
	for i := range txns {
		ops[i] = porcupine.Operation{ClientId: i, Input: &txns[i], Call: txns[i].Call, Return: txns[i].Return}
	}

	model := porcupine.Model{
		Init: func() any { return first },
		Step: stepLedger,
	}
	return porcupine.CheckOperationsTimeout(model, ops, limit)
}

// stepLedger is the model's step function. It applies a transaction whose reads match the state. If they do not match, the step
// is legal only for an unanswered transaction, which may have aborted and then changes nothing.
func stepLedger(state, input, _ any) (bool, any) {
	s := state.(Balances)
	t := input.(*LedgerTxn)
	for i, read := range t.Read {
		if read && s[i] != t.Saw[i] {
			return t.Return == Forever, state
		}
	}

	for i := range s {
		s[i] += t.Add[i]
	}
	return true, s
}
