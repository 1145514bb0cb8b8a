package disk

import (
	"errors"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// crashImage holds the files that a crash just before one file system change would leave.
type crashImage struct {
	what   string
	files  *memFS   // after a kill
	losses []*memFS // after power losses
	before model    // the acknowledged state
	after  model    // the same, plus the step in progress
}

// crashRecorder captures a crashImage before each file system change.
type crashRecorder struct {
	mu            sync.Mutex
	rnd           *rand.Rand
	before, after model
	step          string
	images        []crashImage
}

func (c *crashRecorder) capture(m *memFS, what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := crashImage{what: c.step + " before " + what, files: m.afterKill(), before: c.before.clone(), after: c.after.clone()}
	for range 4 {
		i.losses = append(i.losses, m.afterPowerLoss(c.rnd))
	}
	c.images = append(c.images, i)
}

func (c *crashRecorder) setStep(step string, before, after model) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.step, c.before, c.after = step, before.clone(), after.clone()
}

// runWorkload runs n random steps and reopens the store periodically. It returns the final files, all crash images and the final
// model.
func runWorkload(t *testing.T, seed uint64, n int) (*memFS, []crashImage, model) {
	t.Helper()
	m, now := newMemFS(), newModel()
	c := &crashRecorder{rnd: rand.New(rand.NewPCG(seed, 1))}
	c.setStep("open", now, now)
	m.setHook(func(what, path string) error { c.capture(m, what+" "+path); return nil })
	s := mustOpen(t, m, small)
	compactions := uint64(0)
	for i, st := range randomSteps(rand.New(rand.NewPCG(seed, 2)), n) {
		next := now.clone()
		st.model(next)
		c.setStep(st.name, now, next)
		if err := st.store(s); err != nil {
			t.Fatalf("%s: %v", st.name, err)
		}
		now = next
		c.setStep(st.name+" done", now, now)
		if err := now.diff(s); err != nil {
			t.Fatalf("%s: %v", st.name, err)
		}
		if i%37 == 36 {
			waitIdle(t, s)
			compactions += s.Stats().Compactions
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			s = mustOpen(t, m, small)
			if err := now.diff(s); err != nil {
				t.Fatalf("after %s, opened again: %v", st.name, err)
			}
		}
	}
	if n >= 100 && (s.Stats().Segments < 2 || compactions == 0) {
		t.Fatalf("the life was too short: %+v", s.Stats())
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	m.setHook(nil)
	return m, c.images, now
}

// DISK6: if the disk is full at any change, each step succeeds or fails as a whole, and the store continues once there is space
// again.
func TestFullDiskAtEveryChange(t *testing.T) {
	slow.Skip(t)
	refusedAll, rnd := 0, rand.New(rand.NewPCG(4, 4))
	for at := 0; ; at++ {
		m, now := newMemFS(), newModel()
		s := mustOpen(t, m, small)
		var mu sync.Mutex
		count, fired := 0, false
		m.setHook(func(what, path string) error {
			mu.Lock()
			defer mu.Unlock()
			if what != "write" && what != "create" && what != "rename" {
				return nil // these need no space
			}
			count++
			if count > at && count <= at+3 { // retries fail too
				fired = true
				return syscall.ENOSPC
			}
			return nil
		})
		refused := 0
		for _, st := range randomSteps(rand.New(rand.NewPCG(7, 7)), 60) {
			err := st.store(s)
			switch {
			case err == nil:
				st.model(now)
			case message.CodeOf(err) != message.OutOfMemory:
				t.Fatalf("full at change %d, %s: %v", at, st.name, err)
			default:
				refused++
			}
			if err := now.diff(s); err != nil {
				t.Fatalf("full at change %d, %s: %v", at, st.name, err)
			}
		}
		for _, files := range []*memFS{m.afterKill(), m.afterPowerLoss(rnd), m.afterPowerLoss(rnd)} {
			again := mustOpen(t, files, small)
			if err := now.diff(again); err != nil {
				t.Fatalf("full at change %d, opened again: %v", at, err)
			}
			_ = again.Close()
		}
		_ = s.Close()
		refusedAll += refused
		if !fired {
			break
		}
	}
	if refusedAll == 0 {
		t.Error("nothing was refused")
	}
	t.Logf("%d steps were refused", refusedAll)
}

// DISK6: after a failed write or sync, the store accepts and serves nothing, and all acknowledged writes are on disk.
func TestFailureAtEveryChange(t *testing.T) {
	slow.Skip(t)
	for _, failure := range []error{syscall.EIO, syscall.ENOSPC} { // both are fatal for a sync
		failAtEveryChange(t, failure)
	}
}

func failAtEveryChange(t *testing.T, failedSync error) {
	rnd := rand.New(rand.NewPCG(9, 9))
	for at := 0; ; at++ {
		m, now := newMemFS(), newModel()
		s := mustOpen(t, m, small)
		var mu sync.Mutex
		count, fired := 0, ""
		m.setHook(func(what, path string) error {
			mu.Lock()
			defer mu.Unlock()
			if count++; count == at+1 {
				fired = what
				if what == "sync" {
					return failedSync
				}
				return syscall.EIO
			}
			return nil
		})
		var next model
		for _, st := range randomSteps(rand.New(rand.NewPCG(8, 8)), 40) {
			next = now.clone()
			st.model(next)
			if err := st.store(s); err != nil {
				if message.CodeOf(err) != message.Unavailable {
					t.Fatalf("failure at change %d (%s), %s: %v", at, fired, st.name, err)
				}
				break
			}
			now = next
		}
		mu.Lock()
		what := fired
		mu.Unlock()
		if what == "" {
			_ = s.Close()
			break
		}
		if what != "remove" { // failing to remove an unused file is harmless
			checkFailedPermanently(t, s)
		}
		_ = s.Close()
		for k, files := range []*memFS{m.afterKill(), m.afterPowerLoss(rnd), m.afterPowerLoss(rnd)} {
			again, err := open(files, "d", testID, small)
			if err != nil {
				t.Fatalf("failure at change %d (%s), crash %d: %v", at, what, k, err)
			}
			if now.diff(again) != nil {
				if err := next.diff(again); err != nil {
					t.Fatalf("failure at change %d (%s), crash %d: %v; %v", at, what, k, now.diff(again), err)
				}
			}
			_ = again.Close()
		}
	}
}

func checkFailedPermanently(t *testing.T, s *Store) {
	t.Helper()
	if err := put(t, s, reg(1), tag(1000), nil); message.CodeOf(err) != message.Unavailable {
		// The compactor may have been the one that failed, after the last step.
		<-s.Failed()
		err = put(t, s, reg(1), tag(1000), nil)
		if message.CodeOf(err) != message.Unavailable {
			t.Fatalf("DISK6: a put after the failure: %v", err)
		}
		return
	}
	if _, _, err := s.Get(reg(1), 10); message.CodeOf(err) != message.Unavailable {
		t.Fatalf("DISK6: a get after the failure: %v", err)
	}
	if err := <-s.Failed(); err == nil || !errors.Is(err, &message.Error{Code: message.Unavailable}) {
		t.Fatalf("Failed gives %v", err)
	}
}
