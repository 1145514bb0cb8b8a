package coalesce

import "time"

// Beat is the period of an idle node's most frequent timer. The timers of its libraries use multiples of it.
const Beat = 100 * time.Millisecond

// started anchors the monotonic clock. Under testing/synctest, time.Since compares wall times instead, so Now and Time follow the
// virtual clock.
var started = time.Now()

// Time is a cheaper time.Now for measuring intervals. time.Now reads the wall clock and the monotonic clock, and Time only the latter.
func Time() time.Time { return started.Add(time.Since(started)) }

// Now returns the time since 1970. It reads the wall clock once at process start, and then advances monotonically.
func Now() time.Duration { return time.Duration(started.UnixNano()) + time.Since(started) }

// Until returns the time until the next multiple of period.
func Until(period time.Duration) time.Duration { return Next(Now(), period) }

// Next returns the time from now until the next multiple of period, which is a whole period if now is a multiple itself. The second
// remainder makes the result correct for a negative now.
func Next(now, period time.Duration) time.Duration { return period - (now%period+period)%period }
