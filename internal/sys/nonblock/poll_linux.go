package nonblock

import (
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// PollTime is how long a Poller polls after the last call of Expect.
	PollTime = 60 * time.Microsecond

	slowYield = time.Millisecond // a yield that takes longer shows that another process needs the CPU
	backoff   = 20               // after a slow yield, polling stops for this many times its length
)

// Poller keeps a process awake for a short time when it expects an event, because waking an idle CPU takes about as long as a
// round trip over loopback. All goroutines continue to run. The zero value does not poll until Run is called.
type Poller struct {
	mu           sync.Mutex    // guards what follows
	begin        chan struct{} // wakes Run; nil until Run is called
	until        time.Time     // when polling stops; zero while it is not polling
	backoffUntil time.Time     // before this, Expect does not poll
}

// Expect polls for the next PollTime. It returns false if the Poller is not running, or the CPUs are too busy for polling.
func (p *Poller) Expect() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if p.begin == nil || now.Before(p.backoffUntil) {
		return false
	}
	if p.until.IsZero() { // Run is not polling, so wake it
		p.begin <- struct{}{}
	}
	p.until = now.Add(PollTime)
	return true
}

// Run polls whenever Expect asks for it, for as long as the process lives. On every round of polling it calls turn, in which the
// caller can look for its event; last is true in the round with which polling stops.
func (p *Poller) Run(turn func(last bool)) error {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return err
	}
	raw, err := os.NewFile(uintptr(fd), "eventfd").SyscallConn()
	if err != nil {
		return err
	}

	begin := make(chan struct{}, 1)
	one := []byte{1, 7: 0} // the 64-bit number 1, which makes an eventfd readable
	p.mu.Lock()
	p.begin = begin
	p.mu.Unlock()

	for err == nil {
		<-begin
		// This is the polling loop. raw.Read calls the function again whenever it has returned false and the eventfd has been
		// signaled, and the function signals the eventfd itself. So each round takes the scheduler through Go's network poller,
		// where it finds the other goroutines' events, but never lets it sleep there.
		err = raw.Read(func(fd uintptr) (last bool) {
			last = !p.yield()
			turn(last)
			if !last {
				TryWrite(fd, one)
			}
			return last
		})
	}
	return err
}

// yield lets other processes run, and reports whether to continue polling.
func (p *Poller) yield() bool {
	began := time.Now()
	_, _, _ = syscall.RawSyscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) // it cannot fail
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	// If another process has kept the CPU, polling does harm: had this process slept, its event would have preempted the other
	// one. So stop now, and do not poll for a while.
	if took := now.Sub(began); took > slowYield {
		p.until = now
		p.backoffUntil = now.Add(min(backoff*took, time.Second))
	}
	if !now.Before(p.until) {
		p.until = time.Time{}
	}
	return !p.until.IsZero()
}
