package cache

import (
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

// shared is the state of the concurrency test: a range that spans three pages and holds the same number in every 8-byte word, and
// bounds on the number that a reader may see.
type shared struct {
	*Cache
	log       sync.Mutex // serializes operations at the leader
	committed [sharedSize]byte
	begun     atomic.Uint64 // highest number whose write has begun
	known     atomic.Uint64 // highest number that was acknowledged or read
	token     atomic.Uint64
	answers   atomic.Uint64
	done      atomic.Bool
}

const sharedSize = ps + 64

func numbers(v uint64) []byte {
	b := make([]byte, sharedSize)
	for i := 0; i < len(b); i += 8 {
		binary.LittleEndian.PutUint64(b[i:], v)
	}
	return b
}

// learn raises known to v.
func (s *shared) learn(v uint64) {
	for {
		old := s.known.Load()
		if v <= old || s.known.CompareAndSwap(old, v) {
			return
		}
	}
}

// reader reads part or all of the range, and checks that it holds a single number that is not stale.
func (s *shared) reader(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 1))
	p := make([]byte, sharedSize)
	for !s.done.Load() {
		from, size := 0, sharedSize
		if rng.IntN(2) == 0 {
			from, size = 8*rng.IntN(sharedSize/8-2), 16
		}
		before := s.known.Load()
		if !s.Read(addr(1, ps-32+from), none, p[:size], stoppedClock) {
			runtime.Gosched()
			continue
		}
		s.answers.Add(1)
		got := binary.LittleEndian.Uint64(p)
		for i := 8; i < size; i += 8 {
			if x := binary.LittleEndian.Uint64(p[i:]); x != got {
				t.Errorf("a read shows %d and %d at once", got, x)
				return
			}
		}
		if after := s.begun.Load(); got < before || got > after {
			t.Errorf("a read shows %d; %d was known before it, and %d begun after it", got, before, after)
			return
		}
		s.learn(got)
	}
}

// writer writes increasing numbers, through the log or into the cache. There is only one writer, so they also increase at the
// leader.
func (s *shared) writer(back bool, rounds int) {
	for i := range rounds {
		v := s.begun.Add(1)
		if back && i%4 != 0 {
			if s.Buffer(addr(1, ps-32), none, numbers(v), stoppedClock) == Buffered {
				s.learn(v)
				continue
			}
		}
		w, pieces, wait := s.Begin(addr(1, ps-32), sharedSize, 0)
		if w == nil {
			if !wait {
				s.writeWithoutLease(v)
			}
			continue
		}
		s.completeFlush(pieces)
		s.log.Lock()
		outcome := Fenced
		if s.withToken(w.Token) {
			outcome = Written
			copy(s.committed[:], numbers(v))
		}
		s.log.Unlock()
		s.End(w, outcome, numbers(v))
		if outcome == Written {
			s.learn(v)
		}
	}
}

// writeWithoutLease writes directly at the leader if there is no lease.
func (s *shared) writeWithoutLease(v uint64) {
	s.log.Lock()
	defer s.log.Unlock()
	if s.token.Load()%2 == 0 { // even: no lease
		copy(s.committed[:], numbers(v))
		s.learn(v)
	}
}

func (s *shared) withToken(token uint64) bool { return s.token.Load() == token }

func (s *shared) completeFlush(pieces []DirtyRange) {
	for _, x := range pieces {
		s.log.Lock()
		outcome := Fenced
		if s.withToken(x.Token) {
			outcome = Written
			copy(s.committed[x.Address-addr(1, ps-32):], x.Data)
		}
		s.log.Unlock()
		s.Flushed(x, outcome)
	}
}

// revoker repeatedly grants a lease, fills its pages and revokes it.
func (s *shared) revoker(mode string, seed uint64, rounds int) {
	rng := rand.New(rand.NewPCG(seed, 2))
	for i := 0; i < rounds || s.answers.Load() == 0; i++ { // continue until a reader has had a hit
		token := s.token.Add(1) // odd: the lease is in force
		s.Granted(lease(token, mode, 1, 3), 0, 0)
		for range 1 + rng.IntN(20) {
			if f, ok := s.BeginFill(addr(1, 0), 3*ps); ok {
				s.log.Lock()
				b := s.committed
				s.log.Unlock()
				s.EndFill(f, addr(1, ps-32), b[:], []Extent{{Address: addr(1, ps-32), Size: sharedSize}})
				if s.answers.Load() == 0 {
					runtime.Gosched()
				}
			}
			if rng.IntN(4) == 0 {
				s.completeFlush(s.SetBudget(uint64(rng.IntN(2) * 6 * ps)))
				s.SetBudget(1 << 20)
			}
		}
		s.completeFlush(s.Revoke(leaseRef(token, addr(1, 0), 3*ps)))
		for !s.Gone(leaseRef(token, addr(1, 0), 3*ps)) {
			s.completeFlush(s.NextFlush(0))
		}
		s.log.Lock()
		s.token.Add(1)
		s.log.Unlock()
		runtime.Gosched() // let the writer run without a lease
	}
}

// Reads that run concurrently with writes, fills, evictions and revocations never return torn or stale data.
func TestConcurrentReadsAreAtomicAndFresh(t *testing.T) {
	for _, mode := range []string{"r", "w", "wb"} {
		s := &shared{Cache: New(1 << 20)}
		var readers, others sync.WaitGroup
		for i := range 3 {
			readers.Go(func() { s.reader(t, uint64(i)) })
		}
		others.Go(func() { s.revoker(mode, 7, 50) })
		others.Go(func() { s.writer(mode == "wb", 500) })
		others.Wait()
		s.done.Store(true)
		readers.Wait()
		if err := s.Check(); err != nil {
			t.Error(err)
		}
	}
}
