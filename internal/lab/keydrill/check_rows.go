package keydrill

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// tornLedger explains why rows cannot be from one instant, or returns "" (KEYDRILL4). It ignores the keys outside the ledger.
func tornLedger(rows map[string]row) string {
	var keys, sum int64
	for key, r := range rows {
		if strings.HasPrefix(key, ledgerPrefix) {
			keys, sum = keys+1, sum+r.value
		}
	}
	if keys == ledgerKeys && sum == ledgerKeys*deposit {
		return ""
	}
	return fmt.Sprintf("%d ledger keys with the sum %d, but every transaction leaves %d keys with the sum %d", keys, sum, ledgerKeys, ledgerKeys*deposit)
}

// difference describes the first key in which got differs from want, or returns "". With mayExpire, got may lack the keys of want
// that have a deadline.
func difference(got, want map[string]row, mayExpire bool) string {
	for _, key := range slices.Sorted(maps.Keys(want)) {
		g, has := got[key]
		switch w := want[key]; {
		case !has && !(mayExpire && w.expires):
			return fmt.Sprintf("key %s is missing", key)
		case has && g.value != w.value:
			return fmt.Sprintf("key %s has the value %d instead of %d", key, g.value, w.value)
		case has && g.expires && !w.expires:
			return fmt.Sprintf("key %s has gained a deadline", key)
		case has && !g.expires && w.expires:
			return fmt.Sprintf("key %s has lost its deadline", key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(got)) {
		if _, has := want[key]; !has {
			return fmt.Sprintf("key %s should not exist", key)
		}
	}
	return ""
}
