package store

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dmalloc/internal/core/image"
	"dmalloc/internal/testing/slow"
)

// cutter keeps what a disk would have if the power failed before one of its writes.
type cutter struct {
	mu    sync.Mutex // guards what follows: Pebble writes in the background, too
	dice  *rand.Rand
	disk  *vfs.MemFS
	sure  map[string]image.Name // labels whose Commit has returned, and which nobody has begun to remove
	after []outage
}

type outage struct {
	disk *vfs.MemFS
	sure map[string]image.Name
}

func (c *cutter) write(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dice.IntN(4) == 0 {
		c.after = append(c.after, outage{c.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: c.dice.IntN(101), RNG: c.dice}), maps.Clone(c.sure)})
	}
	return nil
}

func (c *cutter) know(label string, root image.Name) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if root == (image.Name{}) {
		delete(c.sure, label)
	} else {
		c.sure[label] = root
	}
}

// Q3: before whichever write the power fails, what the labels need is there, and nothing else.
func TestPowerCutsAtAnyWrite(t *testing.T) {
	slow.Skip(t)
	for seed := range uint64(4) {
		dice := rand.New(rand.NewPCG(seed, 1))
		c := &cutter{dice: rand.New(rand.NewPCG(seed, 2)), disk: vfs.NewCrashableMem(), sure: map[string]image.Name{}}
		s := open(t, errorfs.Wrap(c.disk, errorfs.InjectorFunc(c.write)))
		for step := range 8 {
			label := fmt.Sprint(step)
			c.know(label, keep(t, s, label, dice.IntN(100)))
			if old := fmt.Sprint(dice.IntN(step + 1)); step%2 == 1 {
				c.know(old, image.Name{})
				if _, err := s.Remove(old); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		for i, o := range c.after {
			s := open(t, o.disk)
			consistent(t, s)
			for label, root := range o.sure { // STORE2
				if l, ok, err := s.Label(label); err != nil || !ok || l.Roots[0] != root {
					t.Fatalf("seed %d, power cut %d: STORE2: %s is gone: %v %v", seed, i, label, ok, err)
				}
			}
			_ = s.Close()
		}
		t.Logf("seed %d: %d power cuts", seed, len(c.after))
	}
}
