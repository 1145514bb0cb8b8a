package delay

import (
	"bytes"
	"context"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/transport/auth"
)

// Conditions are the times that an Injector adds, or that it has measured.
type Conditions struct {
	RoundTrip time.Duration `json:"round_trip_ns"`
	Sync      time.Duration `json:"sync_ns"`
}

// Injector applies conditions to one cluster.
type Injector struct {
	Conditions
	Syncs atomic.Int64 // number of syncs that have been delayed

	ctx   context.Context
	stop  context.CancelFunc
	calls chan func() // functions that Do sends to the thread with the seccomp filter
	tasks sync.WaitGroup
}

// New returns an Injector, or an error if this system cannot delay syncs.
func New(c Conditions) (_ *Injector, err error) {
	in := &Injector{Conditions: c, calls: make(chan func())}
	in.ctx, in.stop = context.WithCancel(context.Background())
	// Start the thread that Do uses. interceptSyncs then installs a seccomp filter on it, which its child processes inherit.
	in.tasks.Go(func() {
		runtime.LockOSThread() // a seccomp filter cannot be removed, so the thread must end with this goroutine
		for {
			select {
			case call := <-in.calls:
				call()
			case <-in.ctx.Done():
				return
			}
		}
	})

	if err := in.Do(in.interceptSyncs); err != nil {
		in.Close()
		return nil, err
	}
	return in, nil
}

// Close closes the proxies. The processes that Do started must have ended, because their syncs would fail.
func (in *Injector) Close() {
	in.stop()
	in.tasks.Wait()
}

// Do calls f on a thread whose syncs are delayed. Processes that f starts inherit the delay.
func (in *Injector) Do(f func() error) error {
	done := make(chan error)
	in.calls <- func() { done <- f() }
	return <-done
}

// Proxy returns a loopback address that is one round trip away from target.
func (in *Injector) Proxy(target string) (string, error) {
	return in.listen(func(near net.Conn) {
		far, err := new(net.Dialer).DialContext(in.ctx, "tcp", target)
		if err != nil {
			return
		}
		in.tasks.Go(func() { in.forward(near, far) })
		in.forward(far, near)
	})
}

// listen serves connections on a free loopback port until Close.
func (in *Injector) listen(serve func(net.Conn)) (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(in.ctx, func() { _ = l.Close() })

	in.tasks.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			in.tasks.Go(func() {
				defer c.Close()
				// A cluster takes what a proxy forwards for this user's requests.
				if auth.CheckOwner(auth.LocalCaller(c)) != auth.ErrOtherUser {
					serve(c)
				}
			})
		}
	})
	return l.Addr().String(), nil
}

// forward copies one direction of a connection with a delay of half a round trip, and then closes the destination.
func (in *Injector) forward(to, from net.Conn) {
	buf := make([]byte, 64<<10)
	// The callback reads some data, and returns the action that writes it after the delay.
	in.postpone(in.RoundTrip/2, to, func() (func(), error) {
		n, err := from.Read(buf)
		data := bytes.Clone(buf[:n])
		write := func() { _, _ = to.Write(data) } // the other direction notices a broken connection
		return write, err
	})
}

// maxPending bounds the actions that wait in one call of postpone. Beyond it, their source has to wait.
const maxPending = 4096

// postpone is a delay line. It calls next repeatedly until that fails, and runs each action that next returns when delay has
// passed, in order. next runs in a goroutine of its own, so that the delays overlap (DELAY2). postpone closes out after the last
// action, or when the Injector is closed.
func (in *Injector) postpone(delay time.Duration, out io.Closer, next func() (func(), error)) {
	defer out.Close()
	cancelClose := context.AfterFunc(in.ctx, func() { _ = out.Close() })
	defer cancelClose()

	type action struct {
		run func()
		due time.Time
	}
	pending := make(chan action, maxPending)
	in.tasks.Go(func() {
		defer close(pending)
		for {
			run, err := next()
			if err != nil {
				return
			}
			pending <- action{run: run, due: time.Now().Add(delay)}
		}
	})

	sleep, release := preciseSleep()
	defer release()
	for a := range pending {
		sleep(time.Until(a.due))
		a.run()
	}
}
