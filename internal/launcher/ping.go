package launcher

import (
	"errors"
	"fmt"
	"os"
	"time"
)

// A machine that loses power does not close its connections, and the other end learns of that only when it sends something. So a
// launcher and a remote host agent ping each other. Once the machine is back, it resets the connection at the next ping.
//
// While it stays silent, the two ends act differently:
//
//   - The launcher drops the connection, and counts the host's nodes as dead.
//   - The host agent keeps its nodes running, because the launcher may only be suspended or asleep, and the nodes can serve clients
//     without it. It ends them when the connection ends, or when another host agent waits for their directory (root.go).
//
// Both ends count the pings that they have missed, and not the time. A process that was suspended thus blames nobody for that.

const (
	pingInterval = time.Second
	// hostDownAfter is the number of missed pings after which the launcher gives up a host. It is enough for a laptop to rejoin its
	// network.
	hostDownAfter = 30
	// orphanedAfter is the number of missed pings after which a host agent gives way to another.
	orphanedAfter = 5
)

var errSilent = fmt.Errorf("no response for %v", hostDownAfter*pingInterval)

// pingedReader reads from a peer that sends something at least once per interval. It fails with errSilent if the peer does not.
type pingedReader struct {
	pipe     *os.File
	interval time.Duration
}

func (r pingedReader) Read(b []byte) (int, error) {
	for range hostDownAfter {
		if err := r.pipe.SetReadDeadline(time.Now().Add(r.interval)); err != nil {
			return 0, err
		}
		if n, err := r.pipe.Read(b); !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
	}
	return 0, errSilent
}

// startPinging makes the host agent ping its launcher, and count the launcher's pings. It pings from a goroutine of its own,
// because a request may take long.
func (h *hostAgent) startPinging() {
	h.pingDue = time.Tick(pingInterval)
	h.tasks.Go(func() {
		for tick := time.Tick(pingInterval); ; {
			select {
			case <-tick:
				h.report(agentReport{Says: eventPing})
			case <-h.quit:
				return
			}
		}
	})
}

// pong executes opPing. Its arrival is all that matters.
func (h *hostAgent) pong(agentRequest) (agentReport, error) { return agentReport{}, nil }
