package job

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

// gate is a Data whose Size blocks until open is closed.
type gate struct {
	*store
	entered chan struct{}
	open    chan struct{}
}

func newGate() *gate {
	return &gate{newStore(map[message.JobAddress]string{reg(1): "1"}), make(chan struct{}, 100), make(chan struct{})}
}

func (g *gate) Size(ctx context.Context, a message.JobAddress) (uint64, error) {
	g.entered <- struct{}{}
	select {
	case <-g.open:
		return g.store.Size(ctx, a)
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func TestQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Jobs: 2, Queue: 3})
		defer r.Close()
		g := newGate()
		results := make(chan error, 5)
		for range 5 {
			go func() {
				_, _, err := r.Run(t.Context(), request("sum", "", reg(1)), nil, g)
				results <- err
			}()
		}
		synctest.Wait()
		if n := r.Running(); n != 2 {
			t.Errorf("%d run instead of 2", n)
		}
		_, _, err := r.Run(t.Context(), request("sum", "", reg(1)), nil, g)
		wantError(t, err, message.Busy, "the job queue is full (2 running, 3 waiting)")
		close(g.open)
		for range 5 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
		if _, _, err := r.Run(t.Context(), request("sum", "", reg(1)), nil, g); err != nil || r.Running() != 0 {
			t.Errorf("%v; %d run", err, r.Running())
		}
	})
}

func TestCanceledJobLeavesQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Jobs: 1, Queue: 1})
		defer r.Close()
		g := newGate()
		var done sync.WaitGroup
		run := func(ctx context.Context, code message.Code) {
			done.Go(func() {
				if _, _, err := r.Run(ctx, request("sum", "", reg(1)), nil, g); message.CodeOf(err) != code {
					t.Errorf("%v instead of %v", err, code)
				}
			})
			synctest.Wait()
		}
		run(t.Context(), message.Done)
		ctx, cancel := context.WithCancel(t.Context())
		run(ctx, message.Canceled)
		cancel()
		synctest.Wait()
		run(t.Context(), message.Done)
		close(g.open)
		done.Wait()
	})
}

// The time limit applies to built-ins as it does to modules.
func TestBuiltinTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{})
		defer r.Close()
		_, _, err := r.Run(t.Context(), request("sum", "", reg(1)), nil, newGate())
		wantError(t, err, message.JobFailed, "time limit of 5s")
	})
}

// Close cancels running and queued jobs, and waits for both.
func TestClose(t *testing.T) {
	before := runtime.NumGoroutine()
	r := New(Config{Jobs: 2, Time: MaxTime})
	endless := moduleOf(asm{bodies: [][]byte{cat(loop, continueLoop, end)}}.bytes())
	var done sync.WaitGroup
	for i := range 4 {
		done.Go(func() {
			module := endless
			if i == 0 {
				module = nil
			}
			_, _, err := r.Run(context.Background(), request("sum", "", reg(1)), module, newGate())
			if code := message.CodeOf(err); code != message.Unavailable {
				t.Errorf("%v", err)
			}
		})
	}
	for r.Running() < 2 {
		runtime.Gosched()
	}
	r.Close()
	done.Wait()
	r.Close()
	_, _, err := r.Run(context.Background(), request("sum", ""), nil, nil)
	wantError(t, err, message.Unavailable, "stopping")
	awaitGoroutines(t, before)
}

func TestRequestsRefused(t *testing.T) {
	r := newRunner(t, Config{})
	_, _, err := r.Run(t.Context(), request("sum", "", make([]message.JobAddress, message.MaxJobAddresses+1)...), nil, nil)
	wantError(t, err, message.InvalidArgument, "1025")
	_, _, err = r.Run(t.Context(), request("sum", `"`+strings.Repeat("x", message.MaxJobArgs)+`"`), nil, nil)
	wantError(t, err, message.InvalidArgument, "64 KiB")
	wrong := func(context.Context) (string, []byte, error) { return "0000", asm{bodies: [][]byte{nil}}.bytes(), nil }
	_, _, err = r.Run(t.Context(), request("x", ""), wrong, nil)
	wantError(t, err, message.Corrupt, "0000")
	none := func(context.Context) (string, []byte, error) {
		return "", nil, message.Errorf(message.NoSuchJob, "no module x; put it first")
	}
	_, _, err = r.Run(t.Context(), request("x", ""), none, nil)
	wantError(t, err, message.NoSuchJob, "put it first")
}

func TestDataErrorKeepsItsCode(t *testing.T) {
	s := newStore(nil)
	s.fail = message.Errorf(message.Unavailable, "no majority")
	_, _, err := newRunner(t, Config{}).Run(t.Context(), request("count", "", reg(1)), nil, s)
	wantError(t, err, message.Unavailable, "register 1: no majority")
}

// stalled is a Data whose Size returns only when the context is done.
type stalled struct {
	Data
	err error
}

func (s stalled) Size(ctx context.Context, _ message.JobAddress) (uint64, error) {
	<-ctx.Done()
	return 0, s.err
}

// A job that waits for unavailable data reports that, and not its own time limit.
func TestTimeLimitNamesUnavailableData(t *testing.T) {
	r := newRunner(t, Config{Time: 50 * time.Millisecond})
	_, _, err := r.Run(t.Context(), request("count", "", reg(1)), nil, stalled{err: message.Errorf(message.Unavailable, "no majority")})
	wantError(t, err, message.Unavailable, "register 1: no majority")
	_, _, err = r.Run(t.Context(), request("count", "", reg(1)), nil, stalled{err: message.Errorf(message.Timeout, "timed out")})
	wantError(t, err, message.JobFailed, "time limit of 50ms")
}

// A run does not see the state that another run of the same module left behind.
func TestRunsAreIsolated(t *testing.T) {
	// The module increments the byte at address 0 and returns it.
	code := cat(con32(0), con32(0), []byte{0x2d, 0, 0}, con32(1), []byte{0x6a, 0x3a, 0, 0}, callResult(0, 1))
	module := moduleOf(asm{bodies: [][]byte{code}, data: "4"}.bytes())
	r := newRunner(t, Config{})
	var done sync.WaitGroup
	for range 8 {
		done.Go(func() {
			for range 20 {
				if result, _, err := r.Run(t.Context(), request("x", ""), module, nil); err != nil || string(result) != "5" {
					t.Errorf("%s, %v", result, err)
				}
			}
		})
	}
	done.Wait()
}

// A hundred jobs of 64 MiB each leave no memory behind, whether they succeed or fail.
func TestMemoryIsReleased(t *testing.T) {
	size := func() (pages int) {
		b, err := os.ReadFile("/proc/self/statm")
		if err != nil {
			t.Skip("this system does not report the size of a process")
		}
		fmt.Sscan(string(b), &pages)
		return pages * os.Getpagesize()
	}
	r := newRunner(t, Config{})
	good, bad := moduleOf(asm{pages: 1024, bodies: [][]byte{fill}}.bytes()), moduleOf(asm{pages: 1024, bodies: [][]byte{unreachable}}.bytes())
	before := size()
	for i := range 100 {
		module := good
		if i%10 > 0 {
			module = bad
		}
		if _, _, err := r.Run(t.Context(), request("x", ""), module, nil); (err != nil) != (i%10 > 0) {
			t.Fatal(err)
		}
	}
	if grown := size() - before; grown > 20*DefaultMemory {
		t.Errorf("the process has grown by %d MiB", grown>>20)
	}
}

// When the cache overflows, it evicts the least recently used module, which can still run afterward.
func TestCache(t *testing.T) {
	r := newRunner(t, Config{})
	module := func(i int) Module {
		return moduleOf(asm{bodies: [][]byte{callResult(0, 2)}, data: fmt.Sprint(10 + i)}.bytes())
	}
	run := func(i int) {
		if result, _, err := r.Run(t.Context(), request("x", ""), module(i), nil); err != nil || string(result) != fmt.Sprint(10+i) {
			t.Fatalf("%s, %v", result, err)
		}
	}
	has := func(i int) bool {
		hash, _, _ := module(i)(t.Context())
		r.modules.mu.Lock()
		defer r.modules.mu.Unlock()
		return r.modules.entries[hash] != nil
	}
	for i := range maxCached {
		run(i)
	}
	run(0)
	run(maxCached)
	if n := len(r.modules.entries); n != maxCached {
		t.Errorf("%d are kept", n)
	}
	if has(1) || !has(0) || !has(2) || !has(maxCached) {
		t.Error("the wrong module was evicted")
	}
	run(1)
}

// Tests WASI's exit codes, standard output and standard error, without a language runtime.
func TestWASI(t *testing.T) {
	wasi := func(name string, typ int) []byte {
		return cat(str("wasi_snapshot_preview1"), str(name), []byte{0}, u(uint32(typ)))
	}
	imports := [][]byte{wasi("fd_write", 1), wasi("proc_exit", 2)}
	types := [][]byte{typ([]byte{i32, i32, i32, i32}, []byte{i32}), typ([]byte{i32}, nil)}
	print := func(fd int32) []byte { // the iovec at address 0 describes 5 bytes at address 8
		return cat(con32(fd), con32(0), con32(1), con32(100), callf(0), drop)
	}
	exit := func(code int32) []byte { return cat(con32(code), callf(1)) }
	data := "\x08\x00\x00\x00\x05\x00\x00\x00hello"
	r := newRunner(t, Config{})
	large := cat(con32(4), con32(message.MaxJobResult+1), []byte{0x36, 2, 0}, print(1)) // changes the length in that iovec
	for _, c := range []struct {
		name     string
		code     []byte
		want     string
		wantText []string
	}{
		{"too large, then a normal exit", large, "", []string{"512 KiB"}},
		{"text", print(1), `"hello"`, nil},
		{"nothing", nil, `null`, nil},
		{"exit with 0", cat(print(1), exit(0), unreachable), `"hello"`, nil},
		{"exit with 3", cat(print(2), exit(3)), "", []string{"exited with status 3", "standard error: hello"}},
		{"endless standard output", cat(loop, print(1), continueLoop, end), "", []string{"512 KiB"}},
		{"endless standard error", cat(loop, print(2), con32(1), []byte{0x0d, 0}, end), "", []string{"time limit"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := asm{entry: "_start", bodies: [][]byte{c.code}, imports: imports, types: types, data: data, pages: 16}.bytes()
			runner := r
			if c.name == "endless standard error" {
				runner = newRunner(t, Config{Time: 1e8})
			}
			result, _, err := runner.Run(t.Context(), request("x", ""), moduleOf(m), nil)
			if c.wantText != nil {
				wantError(t, err, message.JobFailed, c.wantText...)
			} else if err != nil || string(result) != c.want {
				t.Errorf("%s, %v", result, err)
			}
		})
	}
}
