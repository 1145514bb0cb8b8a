package node

import (
	"encoding/json"
	"log/slog"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// directoryCache holds the node's copy of the directory, which may stay unchanged for months. The copy has two forms, the value
// that the node uses and the JSON that it serves, and each has a checksum. If a bit flips in one form, the other one repairs it.
// That needs no other node, which would not send a directory of the same epoch anyway.
//
// Encoding is slow, and each new name changes the directory. So the JSON is made only when it is requested, or when the directory
// has lasted for encodeAfter. Until then, damage to the value ends the node.
type directoryCache struct {
	current atomic.Pointer[sealedDirectory]
}

const encodeAfter = time.Second

// sealedDirectory is a directory with its checksums. It is immutable.
type sealedDirectory struct {
	value    *message.Directory
	valueSum uint64
	stored   time.Time
	json     []byte // nil until it is encoded
	jsonSum  uint32
}

func sealDirectory(d *message.Directory) *sealedDirectory {
	return &sealedDirectory{value: d, valueSum: integrity.DeepSum(d), stored: time.Now()}
}

func (s *sealedDirectory) valueIntact() bool { return integrity.DeepSum(s.value) == s.valueSum }

func (s *sealedDirectory) jsonIntact() bool { return integrity.Sum(s.json) == s.jsonSum }

// Load returns the directory, or nil if there is none yet. It checks nothing, because every request calls it.
func (c *directoryCache) Load() *message.Directory {
	if s := c.current.Load(); s != nil {
		return s.value
	}
	return nil
}

// Store makes d the directory. Nobody may change d afterward.
func (c *directoryCache) Store(d *message.Directory) { c.current.Store(sealDirectory(d)) }

// CompareAndSwap is Store, if the directory is still old.
func (c *directoryCache) CompareAndSwap(old, d *message.Directory) bool {
	s := c.current.Load()
	return s.value == old && c.current.CompareAndSwap(s, sealDirectory(d))
}

// encode returns s with its JSON, which the cache keeps if s is still current. It returns nil if the value is damaged.
func (c *directoryCache) encode(s *sealedDirectory) *sealedDirectory {
	if s.json != nil {
		return s
	}
	encoded := *s
	encoded.json = message.JSON(s.value)
	encoded.jsonSum = integrity.Sum(encoded.json)
	if !s.valueIntact() {
		return nil
	}
	c.current.CompareAndSwap(s, &encoded)
	return &encoded
}

// checked returns the directory with its forms intact, and reports whether that has taken a repair.
func (c *directoryCache) checked(log *slog.Logger) (_ *sealedDirectory, repaired bool) {
	for {
		s := c.current.Load()
		valueIntact, jsonIntact := s.valueIntact(), s.jsonIntact()
		if valueIntact && jsonIntact {
			return s, repaired
		}

		d := s.value
		if !valueIntact {
			d = new(message.Directory)
			if !jsonIntact || json.Unmarshal(s.json, d) != nil { // a missing JSON fails to decode
				panic("this node's copy of the directory is damaged beyond repair; test the machine's memory")
			}
		}
		if c.current.CompareAndSwap(s, sealDirectory(d)) {
			log.Error(integrity.DamagedCopy, "copy", "the directory", "action", "rebuilt it")
			repaired = true
		}
	}
}
