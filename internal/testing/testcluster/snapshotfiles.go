package testcluster

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

// Patterns for the files of a node's snapshot store.
const (
	ChunkFiles = "*.blob"
	IndexFiles = "*.sst"
	AllFiles   = "*"
)

// Damage is something that happens to a file.
type Damage string

const (
	Rot      Damage = "rot"      // bits flip, and the modification time stays, so only a read can tell
	Scramble Damage = "scramble" // bits flip, and the modification time changes, as if another program had written
	Truncate Damage = "truncate" // to half of its size
	Delete   Damage = "delete"
)

// flipDistance is the number of bytes between two flipped bits.
const flipDistance = 10_000

// DamageSnapshotFiles damages the files of a node's snapshot store that match a pattern. The node may be running.
func (c *Cluster) DamageSnapshotFiles(id message.NodeID, pattern string, how Damage) {
	c.T.Helper()
	c.ExpectDamage(id)
	for _, path := range c.snapshotFiles(id, pattern) {
		size := Must[os.FileInfo](c.T)(os.Stat(path)).Size()
		// Choose the bytes in which to flip a bit. Even a short file gets one.
		var offsets []int64
		for at := min(size, flipDistance) / 2; at < size; at += flipDistance {
			offsets = append(offsets, at)
		}

		switch how {
		case Rot:
			c.flipBits(path, offsets, 0)
		case Scramble: // advance the modification time explicitly, because too little real time may pass for it to change
			c.flipBits(path, offsets, time.Second)
		case Truncate:
			c.check(os.Truncate(path, size/2))
		case Delete:
			c.check(os.Remove(path))
		}
	}
}

// RotChunk flips one bit wherever a node's snapshots store some bytes, which must be incompressible. Like Rot, it leaves no other
// trace. It returns the number of places.
func (c *Cluster) RotChunk(id message.NodeID, content []byte) (places int) {
	c.T.Helper()
	for _, path := range c.snapshotFiles(id, ChunkFiles) {
		data := Must[[]byte](c.T)(os.ReadFile(path))
		var offsets []int64
		for from := 0; bytes.Contains(data[from:], content); from += len(content) {
			from += bytes.Index(data[from:], content)
			offsets = append(offsets, int64(from))
		}
		c.flipBits(path, offsets, 0)
		places += len(offsets)
	}
	return places
}

// snapshotFiles lists files once the node has stopped changing them.
func (c *Cluster) snapshotFiles(id message.NodeID, pattern string) []string {
	synctest.Wait()
	return Must[[]string](c.T)(filepath.Glob(filepath.Join(c.Dir(id), "snapshots", pattern)))
}

// flipBits flips a bit at each offset of a file, and leaves its modification time later by a given amount.
func (c *Cluster) flipBits(path string, offsets []int64, later time.Duration) {
	c.T.Helper()
	modified := Must[os.FileInfo](c.T)(os.Stat(path)).ModTime()
	data := Must[[]byte](c.T)(os.ReadFile(path))
	f := Must[*os.File](c.T)(os.OpenFile(path, os.O_WRONLY, 0))
	for _, at := range offsets {
		Must[int](c.T)(f.WriteAt([]byte{data[at] ^ 1}, at))
	}
	c.check(errors.Join(f.Close(), os.Chtimes(path, time.Time{}, modified.Add(later))))
}
