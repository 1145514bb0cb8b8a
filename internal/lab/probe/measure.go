package probe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"dmalloc/client/mem"
	"dmalloc/message"
)

const (
	pageSize    = message.PageSize
	requestSize = 44 // bytes of a request in trips, the same as a paging daemon's (mapd's) request for a page
	goroutines  = 8  // that read concurrently for Touch and Acquire
)

// page is a page of shared memory, as 64-bit words.
type page [pageSize / 8]atomic.Uint64

// pagesOf reinterprets page-aligned memory as pages.
func pagesOf(b []byte) []page {
	return unsafe.Slice((*page)(unsafe.Pointer(&b[0])), len(b)/pageSize)
}

// measure runs a command that works on the whole memory, or measures a baseline. The verbs are described in probe.go.
func (s *server) measure(o Command) (r Result, err error) {
	pages := pagesOf(s.Bytes())
	// read checks that the first word of page i has the value that an earlier Fill stored, which the caller passes in o.Arg.
	read := func(i int) error {
		if o.Verb == Acquire { // request the page explicitly, instead of through a page fault
			if err := s.Acquire(context.Background(), uint64(i)*pageSize, 8, mem.Read); err != nil {
				return err
			}
		}
		if got := pages[i][0].Load(); got != o.Arg {
			return fmt.Errorf("page %d contains %d, but %d was written", i, got, o.Arg)
		}
		return nil
	}

	switch o.Verb {
	case Fill:
		for i := range pages {
			pages[i][0].Store(o.Arg)
		}
	case Scan: // in order
		for i := 0; i < len(pages) && err == nil; i++ {
			err = read(i)
		}
	case Skip: // in random order
		return timeEach(len(pages), read)
	case Touch, Acquire:
		err = together(len(pages), read)
	case Spin:
		r.Value = spin(&pages[0], o.Length)
	case SpinLocal: // the baseline for Spin, on ordinary shared memory
		b, err := unix.Mmap(-1, 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANON)
		if err != nil {
			return r, err
		}
		r.Value = spin(&pagesOf(b)[0], o.Length)
		return r, unix.Munmap(b)
	case Count:
		// Increment words on random pages for o.Length. Read the clock only once in 64 adds.
		began := time.Now()
		for r.Value%64 != 0 || time.Since(began) < o.Length {
			pages[rand.IntN(len(pages))][0].Add(1)
			r.Value++
		}
	case Listen: // this and Trips measure plain TCP round trips, as the baseline for a page fault
		r.Value, err = listen()
	case Trips:
		port := o.Arg
		return trips(port, len(pages))
	default:
		err = fmt.Errorf("unknown probe command %q", o.Verb)
	}
	return r, err
}

// timeEach calls f for each index below n in random order, and returns the latency percentiles.
func timeEach(n int, f func(i int) error) (Result, error) {
	times := make([]time.Duration, 0, n)
	for _, i := range rand.Perm(n) {
		began := time.Now()
		if err := f(i); err != nil {
			return Result{}, err
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	return Result{P50: times[n/2], P99: times[n*99/100]}, nil
}

// together calls f for each index below n in random order, from several goroutines that share one CPU.
func together(n int, f func(i int) error) error {
	previous := runtime.GOMAXPROCS(1)
	defer runtime.GOMAXPROCS(previous)

	var all sync.WaitGroup
	errs := make([]error, goroutines)
	order := rand.Perm(n)
	for g := range errs {
		all.Go(func() {
			for i := g; i < n && errs[g] == nil; i += goroutines {
				errs[g] = f(order[i])
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// spin loads the words of a page in a loop for the given time, and returns the number of loads.
//
//go:noinline
func spin(p *page, length time.Duration) (loads uint64) {
	const batch = 1 << 16
	for began := time.Now(); time.Since(began) < length; loads += batch {
		for i := range batch {
			p[i%len(p)].Load()
		}
	}
	return loads
}

// listen starts a server for the round trips that trips makes, and returns its port. Both ends use one CPU, as mapd's
// workers do.
func listen() (port uint64, err error) {
	runtime.GOMAXPROCS(1)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}

	go func() { // ends with the process
		c, err := l.Accept()
		if err != nil {
			return
		}
		b := make([]byte, pageSize)
		for {
			if _, err := io.ReadFull(c, b[:requestSize]); err != nil {
				return
			}
			if _, err := c.Write(b); err != nil {
				return
			}
		}
	}()
	return uint64(l.Addr().(*net.TCPAddr).Port), nil
}

// trips times n round trips to the port of listen. Each sends a request and receives a page.
func trips(port uint64, n int) (Result, error) {
	runtime.GOMAXPROCS(1)
	c, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return Result{}, err
	}
	defer c.Close()

	b := make([]byte, pageSize)
	return timeEach(n, func(int) error {
		if _, err := c.Write(b[:requestSize]); err != nil {
			return err
		}
		_, err := io.ReadFull(c, b)
		return err
	})
}
