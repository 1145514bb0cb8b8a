// Package boottime reads CLOCK_BOOTTIME. Unlike Go's monotonic clock, it keeps running while the machine is suspended, so a lease
// expires even if its holder is asleep. Package cache uses it.
//
//	Exact   one system call
//	Now     time.Now, checked against the last Exact: tens of nanoseconds
//
// # Why Now is safe
//
// time.Now reads both CLOCK_REALTIME and CLOCK_MONOTONIC without a system call. They advance at the same rate, because clock
// slewing applies to both. Only two events change their difference. One is a suspend, whose length the kernel adds to
// CLOCK_REALTIME and CLOCK_BOOTTIME but not to CLOCK_MONOTONIC. The other is setting the time of day. So if the difference is
// unchanged since the last call of Exact, the machine has not been suspended, and that reading plus the elapsed monotonic time is
// the current value. If the difference has changed by more than half of Tolerance, or 100 ms have passed, Now calls Exact again.
//
//	BOOTTIME1  Now is at most Tolerance behind Exact. The exception is a suspend together with setting the time of day back by
//	    the same amount (to within Tolerance), both within 100 ms of running time.
//	BOOTTIME2  Now is ahead of Exact by at most the duration of the call that it extrapolates from, which is at most half of
//	    Tolerance.
//	BOOTTIME3  Exact never goes backward. Now can, by at most Tolerance.
//
// Because of the exception in BOOTTIME1, use Exact for the start of a lease, which costs one call per lease. A caller that cannot
// accept the exception at all can use Exact everywhere. The lease protocol leaves a safety margin of 20 ms (rule LEASE11 in
// docs/design/leases.md), and Tolerance is a tenth of that.
//
// Neither clock counts time that a hypervisor hides from its guest. After a virtual machine is paused or migrated, both continue
// where they stopped, unless the host corrects the guest's clocks.
package boottime
