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
	requestSize = 44 // as a worker's request for a page
	goroutines  = 8
)

type page [pageSize / 8]atomic.Uint64

func pagesOf(b []byte) []page { return unsafe.Slice((*page)(unsafe.Pointer(&b[0])), len(b)/pageSize) }

func (s *server) measure(o Command) (r Result, err error) {
	pages := pagesOf(s.Bytes())
	read := func(i int) error {
		if o.Verb == Acquire {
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
	case Scan:
		for i := 0; i < len(pages) && err == nil; i++ {
			err = read(i)
		}
	case Skip:
		return timeEach(len(pages), read)
	case Touch, Acquire:
		err = together(len(pages), read)
	case Spin:
		r.Value = spin(&pages[0], o.Length)
	case SpinLocal:
		b, err := unix.Mmap(-1, 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANON)
		if err != nil {
			return r, err
		}
		r.Value = spin(&pagesOf(b)[0], o.Length)
		return r, unix.Munmap(b)
	case Count:
		for began := time.Now(); r.Value%64 != 0 || time.Since(began) < o.Length; r.Value++ {
			pages[rand.IntN(len(pages))][0].Add(1)
		}
	case Listen:
		r.Value, err = listen()
	case Trips:
		return trips(o.Arg, len(pages))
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

func together(n int, f func(i int) error) error {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var all sync.WaitGroup
	errs, order := make([]error, goroutines), rand.Perm(n)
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

// listen serves the round trips that trips makes. Both ends use one CPU, as mapd workers do.
func listen() (port uint64, err error) {
	runtime.GOMAXPROCS(1)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	go func() { // ends with the process
		c, err := l.Accept()
		for b := make([]byte, pageSize); err == nil; {
			if _, err = io.ReadFull(c, b[:requestSize]); err == nil {
				_, err = c.Write(b)
			}
		}
	}()
	return uint64(l.Addr().(*net.TCPAddr).Port), nil
}

func trips(port uint64, n int) (Result, error) {
	runtime.GOMAXPROCS(1)
	c, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return Result{}, err
	}
	defer c.Close()
	b := make([]byte, pageSize)
	return timeEach(n, func(int) (err error) {
		if _, err = c.Write(b[:requestSize]); err == nil {
			_, err = io.ReadFull(c, b)
		}
		return err
	})
}
