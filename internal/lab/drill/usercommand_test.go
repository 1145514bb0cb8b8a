package drill

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// fakeProgram exits after some time, or when it gets a signal that it does not ignore.
type fakeProgram struct {
	onTerm *syscall.WaitStatus // nil: it ignores SIGTERM
	once   sync.Once
	done   chan struct{}
	status syscall.WaitStatus
}

func exitStatus(n int) syscall.WaitStatus { return syscall.WaitStatus(n << 8) }

func (p *fakeProgram) end(status syscall.WaitStatus) {
	p.once.Do(func() { p.status = status; close(p.done) })
}

func (p *fakeProgram) Done() <-chan struct{} { return p.done }

func (p *fakeProgram) Terminate() {
	if p.onTerm != nil {
		p.end(*p.onTerm)
	}
}

func (p *fakeProgram) Kill() (syscall.WaitStatus, error) {
	p.end(syscall.WaitStatus(syscall.SIGKILL))
	return p.status, nil
}

// drillWithProgram runs a drill whose program leaves one allocation behind, and exits with a status after some time.
func drillWithProgram(t *testing.T, w *fakeCluster, cfg Config, after time.Duration, status int, onTerm *syscall.WaitStatus) (res *Result, left message.Addr) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cluster := w.cluster()
		cluster.Command = func(ctx context.Context) (UserProcess, error) {
			heap, done, err := cluster.Dial(ctx, 0)
			if err != nil {
				return nil, err
			}
			defer done()
			a, err := heap.Malloc(ctx, 100)
			left = a.Address
			p := &fakeProgram{onTerm: onTerm, done: make(chan struct{})}
			timer := time.AfterFunc(after, func() { p.end(exitStatus(status)) })
			t.Cleanup(func() { timer.Stop() })
			return p, err
		}
		var err error
		if res, err = Run(t.Context(), cluster, cfg, nil); err != nil {
			t.Fatal(err)
		}
	})
	return res, left
}

// DRILL93.
func TestCommandIsPartOfTheVerdict(t *testing.T) {
	for name, c := range map[string]struct {
		after  time.Duration
		status int
		onTerm *syscall.WaitStatus
		want   CommandResult
	}{
		"succeeds early":     {time.Second, 0, nil, CommandResult{Early: true}},
		"fails early":        {time.Second, 3, nil, CommandResult{Status: 3, Early: true}},
		"ends a little late": {10 * time.Second, 0, nil, CommandResult{}},
		"handles SIGTERM":    {time.Hour, 0, new(exitStatus(0)), CommandResult{Terminated: true}},
		"dies of SIGTERM":    {time.Hour, 0, new(syscall.WaitStatus(syscall.SIGTERM)), CommandResult{Status: 143, Signal: "SIGTERM", Terminated: true}},
		"ignores SIGTERM":    {time.Hour, 0, nil, CommandResult{Status: 137, Signal: "SIGKILL", Terminated: true}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeCluster(5, correct)
			cfg := testConfig()
			cfg.Length, cfg.Rate = 5*time.Second, 40
			res, left := drillWithProgram(t, w, cfg, c.after, c.status, c.onTerm)
			if c.want.RanMS = res.Command.RanMS; *res.Command != c.want {
				t.Errorf("got %+v, want %+v", *res.Command, c.want)
			}
			if res.OK() != (c.want.Status == 0) || slices.ContainsFunc(res.Findings, func(f history.Finding) bool { return f.Check != history.CommandFailed }) {
				t.Error(res.Story())
			}
			if w.blocks[left] == nil {
				t.Error("the drill freed the program's allocation")
			}
		})
	}
}

func TestHeapIsStillCheckedBesideACommand(t *testing.T) {
	slow.Skip(t)
	// The drill ends with the program, and the bugs strike rarely, so the program has to run for many operations.
	cfg := testConfig()
	cfg.Length = 20 * time.Second
	for _, b := range []bug{losesWrite, losesBlock, overlapping, leaks} {
		if res, _ := drillWithProgram(t, newFakeCluster(5, b), cfg, cfg.Length-time.Second, 0, nil); res.OK() {
			t.Errorf("a heap that %s passed", b)
		}
	}
}

func TestCommandThatCannotStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, failure := newFakeCluster(5, correct), errors.New("exec format error")
		cluster := w.cluster()
		cluster.Command = func(context.Context) (UserProcess, error) { return nil, failure }
		if _, err := Run(t.Context(), cluster, testConfig(), nil); !errors.Is(err, failure) {
			t.Errorf("got %v", err)
		}
		if len(w.lines) > 0 || len(w.blocks) > 0 {
			t.Errorf("the drill injected %v and left %d blocks", w.lines, len(w.blocks))
		}
	})
}
