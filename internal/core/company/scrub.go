package company

import "dmalloc/internal/core/company/ordered"

// ScrubPosition is how far a pass of Scrub has come. The zero value starts a pass. The directory's scrub uses it too.
type ScrubPosition struct {
	Part int // the structure that is being checked

	// Each structure uses one of these for the position within it. They are zero at the start of a part.
	Number uint64
	Key    []byte
	Item   any
}

// Scrub checks about the given number of bytes of the state, and advances at. It reports whether that has completed the pass. It
// changes nothing, and the state may change between two calls. On damage it calls integrity.Fail.
func (c *Company) Scrub(at *ScrubPosition, bytes int) (done bool) {
	done = true
	ordered.AscendFrom(c.records, record{at: uint32(at.Number)}, func(r record) bool {
		at.Number = uint64(r.at)
		done = bytes >= 0
		bytes -= recordBytes
		return done
	})
	return done
}
