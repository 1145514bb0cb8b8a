package deadpeer

import (
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/coalesce"
)

// limitRetransmission checks the connection's TCP_INFO on a timer, and closes it once the peer is dead.
func limitRetransmission(c *net.TCPConn, raw syscall.RawConn) (stop func()) {
	var mu sync.Mutex // guards timer, which is nil after stop
	var timer *time.Timer
	check := func() {
		var info *unix.TCPInfo
		var err error
		controlErr := raw.Control(func(fd uintptr) {
			info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		})
		if controlErr != nil || err != nil {
			return // the connection is closed
		}
		if dead(info) {
			_ = c.SetLinger(0) // discard the unsent data, so that a peer that returns does not get stale requests
			_ = c.Close()
			return
		}

		mu.Lock()
		defer mu.Unlock()
		if timer != nil {
			timer.Reset(aligned(maxSilence - silence(info))) // the earliest time at which the peer could count as dead
		}
	}

	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(aligned(maxSilence), check)
	return func() {
		mu.Lock()
		defer mu.Unlock()
		if timer != nil {
			timer.Stop()
			timer = nil
		}
	}
}

// aligned extends a wait to the next full second, so that the timers of all connections share a wakeup.
func aligned(wait time.Duration) time.Duration {
	wait = max(wait, 0)
	return wait + coalesce.Next(coalesce.Now()+wait, time.Second) // Next is the time from then until the next full second
}

// silence returns the time since the last packet from the peer.
func silence(i *unix.TCPInfo) time.Duration {
	return time.Duration(min(i.Last_ack_recv, i.Last_data_recv)) * time.Millisecond
}

// dead reports whether the peer has been silent for too long although it was asked. Silence alone proves nothing, because a peer
// with a full buffer is asked less and less often.
func dead(i *unix.TCPInfo) bool {
	if silence(i) < maxSilence {
		return false
	}
	if i.Probes >= 2 { // keepalive or window probes that have not been answered
		return true
	}

	// Otherwise the peer is dead if it ignores retransmissions. While it has room for data (its window is open), any retransmission
	// counts. But a live peer that has dropped data for lack of space is also asked with retransmissions, instead of probes, and at
	// growing intervals. So with a closed window, a retransmission counts only if it was sent more than a second after the peer's last
	// packet, and has gone unanswered for a second. Before Linux 5.4, Snd_wnd is always 0, so this stricter rule always applies.
	windowOpen := i.Snd_wnd > 0
	sinceSent := time.Duration(i.Last_data_sent) * time.Millisecond
	ignored := sinceSent >= time.Second && sinceSent+time.Second < silence(i)
	return i.Retransmits > 0 && (windowOpen || ignored)
}
