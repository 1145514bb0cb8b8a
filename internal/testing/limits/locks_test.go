package limits

import "fmt"

func lockLimits() area {
	return area{name: "locks", limits: []limit{
		{what: "length of a lock's name, or of its holder's", source: "client MaxLockName", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("lock %s", letters(n))
		}},
		{what: "TTL of a lock", source: "client MaxLockTTL", unit: inNanoseconds, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("lock ttl%d --ttl %[1]dms", n)
		}},
		{what: "time that an HTTP request may wait for a lock", source: "internal/server/web/locks maxLockWait", unit: inNanoseconds, beyond: invalid, try: func(u *user, n int) refusal {
			return u.http("POST", fmt.Sprint("/v1/locks/wait", n), fmt.Sprintf(`{"wait":"%dms"}`, n))
		}},
		{what: "locks held while the heap is full", source: "message ReservedLocks", beyond: "`out_of_memory`", provedBy: "internal/core/company TestLocksHaveTheirOwnReserve"},
		{what: "calls waiting for locks, per Go client", source: "client MaxLockWaiters", beyond: "`busy`", provedBy: "client/locks TestWaitersAreBounded"},
	}}
}
