// Package delay gives unmodified servers a slower network and a slower disk. It needs Linux 5.19, and no privileges.
//
//	server ──▶ Proxy: half a round trip in each direction ──▶ server
//	   └─ fsync, fdatasync, pwritev2 with a sync flag ──▶ seccomp notification: waits ──▶ the real call
//
//	DELAY1  No data and no sync passes before its delay is over.
//	DELAY2  Delays overlap: data or a sync does not wait for the delay of an earlier one.
//
// A proxy models latency only: it has no packet loss, bandwidth limit or congestion window. Writes to files that were opened
// with O_SYNC or O_DSYNC are not delayed.
//
// Goroutines: one for the thread that starts processes, two for syncs, one per proxy, and four per connection. Close waits for them.
package delay
