package chunkstore

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/testing/slow"
)

// crashRecorder captures the disk as a power failure would leave it, before a random sample of the writes.
type crashRecorder struct {
	mu        sync.Mutex // guards the fields below, because Pebble also writes in the background
	rng       *rand.Rand
	disk      *vfs.MemFS
	committed map[string]image.Name // labels whose Commit has returned and whose removal has not started
	images    []crashImage
}

type crashImage struct {
	disk      *vfs.MemFS
	committed map[string]image.Name
}

func (c *crashRecorder) beforeOp(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.rng.IntN(4) == 0 {
		c.images = append(c.images, crashImage{c.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: c.rng.IntN(101), RNG: c.rng}), maps.Clone(c.committed)})
	}
	return nil
}

func (c *crashRecorder) setCommitted(label string, root image.Name) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if root == (image.Name{}) {
		delete(c.committed, label)
	} else {
		c.committed[label] = root
	}
}

// CHUNKSTORE1, CHUNKSTORE2: after a power failure before any write, the store has exactly the chunks that its labels refer to.
func TestPowerCutsAtAnyWrite(t *testing.T) {
	slow.Skip(t)
	for seed := range uint64(4) {
		rng := rand.New(rand.NewPCG(seed, 1))
		c := &crashRecorder{rng: rand.New(rand.NewPCG(seed, 2)), disk: vfs.NewCrashableMem(), committed: map[string]image.Name{}}
		s := open(t, errorfs.Wrap(c.disk, errorfs.InjectorFunc(c.beforeOp)))
		for step := range 8 {
			label := fmt.Sprint(step)
			c.setCommitted(label, commitPages(t, s, label, rng.IntN(100)))
			if old := fmt.Sprint(rng.IntN(step + 1)); step%2 == 1 {
				c.setCommitted(old, image.Name{})
				if _, err := s.Remove(old); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		for i, o := range c.images {
			s := openWhole(t, o.disk)
			checkConsistent(t, s)
			for label, root := range o.committed { // CHUNKSTORE2
				if l, ok, err := s.Label(label); err != nil || !ok || l.Roots[0] != root {
					t.Fatalf("seed %d, power cut %d: CHUNKSTORE2: %s is gone: %v %v", seed, i, label, ok, err)
				}
			}
			_ = s.Close()
		}
		t.Logf("seed %d: %d power cuts", seed, len(c.images))
	}
}
