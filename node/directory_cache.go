package node

import (
	"encoding/json"
	"log/slog"
	"sync/atomic"

	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// directoryCache holds the node's copy of the directory, which may stay unchanged for months. The copy has two forms, the value
// that the node uses and the JSON that it serves, and each has a checksum. If a bit flips in one form, the other one repairs it.
// That needs no other node, which would not send a directory of the same epoch anyway.
type directoryCache struct {
	current atomic.Pointer[sealedDirectory]
}

// sealedDirectory is a directory in both of its forms. It is immutable.
type sealedDirectory struct {
	value    *message.Directory
	valueSum uint64
	json     []byte
	jsonSum  uint32
}

func sealDirectory(d *message.Directory) *sealedDirectory {
	encoded := message.JSON(d)
	return &sealedDirectory{value: d, valueSum: integrity.DeepSum(d), json: encoded, jsonSum: integrity.Sum(encoded)}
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

// checked returns the directory with both forms intact, and reports whether that has taken a repair.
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
			if !jsonIntact || json.Unmarshal(s.json, d) != nil {
				panic("both forms of this node's copy of the directory are damaged; test the machine's memory")
			}
		}
		if c.current.CompareAndSwap(s, sealDirectory(d)) {
			log.Error(integrity.DamagedCopy, "copy", "the directory", "action", "rebuilt it")
			repaired = true
		}
	}
}
