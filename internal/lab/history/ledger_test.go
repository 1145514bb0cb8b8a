package history

import (
	"math"
	"testing"
	"time"
)

func TestCheckLedger(t *testing.T) {
	move := func(call, end int64) LedgerTxn { // 1 from the first account to the second
		return LedgerTxn{Add: Balances{math.MaxUint64, 1}, Call: call, Return: end}
	}
	audit := func(a, b uint64, call int64) LedgerTxn {
		return LedgerTxn{Read: [MaxAccounts]bool{true, true}, Saw: Balances{a, b}, Call: call, Return: call + 1}
	}
	for _, c := range []struct {
		name  string
		txns  []LedgerTxn
		legal bool
	}{
		{"applied once", []LedgerTxn{audit(10, 10, 1), move(3, 4), audit(9, 11, 5)}, true},
		{"lost", []LedgerTxn{move(1, 2), audit(10, 10, 3)}, false},
		{"applied twice", []LedgerTxn{move(1, 2), audit(8, 12, 3)}, false},
		{"half visible", []LedgerTxn{move(1, 9), audit(9, 10, 3)}, false},
		{"unanswered, applied late", []LedgerTxn{move(1, Forever), audit(10, 10, 3), audit(9, 11, 5)}, true},
		{"unanswered, undone", []LedgerTxn{move(1, Forever), audit(9, 11, 3), audit(10, 10, 5)}, false},
		{"unanswered, aborted", []LedgerTxn{{Read: [MaxAccounts]bool{true}, Saw: Balances{7}, Call: 1, Return: Forever}}, true},
	} {
		if got := CheckLedger(c.txns, 10, time.Minute); (got == Legal) != c.legal {
			t.Errorf("%s: %s", c.name, got)
		}
	}
}
