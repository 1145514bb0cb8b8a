package cache

import (
	"encoding/binary"

	"dmalloc/message"
)

// An image has a parity byte for each line of its data, so that a flipped bit is noticed (CACHE10). A CRC would detect more, but
// it would take longer than all the rest of a hit. Parity can also be updated by the difference alone, so a write to a damaged line
// leaves it recognizably damaged.

// lineSize is the number of bytes that share a parity byte. It is the CPU's cache line, which a read has to load anyway.
const lineSize = 64

// parityOf returns the XOR of all bytes in some whole lines.
func parityOf(lines []byte) byte {
	le := binary.LittleEndian
	var x uint64
	for ; len(lines) >= lineSize; lines = lines[lineSize:] {
		x ^= le.Uint64(lines[0:]) ^ le.Uint64(lines[8:]) ^ le.Uint64(lines[16:]) ^ le.Uint64(lines[24:])
		x ^= le.Uint64(lines[32:]) ^ le.Uint64(lines[40:]) ^ le.Uint64(lines[48:]) ^ le.Uint64(lines[56:])
	}
	x ^= x >> 32
	x ^= x >> 16
	return byte(x ^ x>>8)
}

// linesOf returns the lines [from, to) that contain a range of a page.
func linesOf(offset, size uint64) (from, to uint64) {
	return offset / lineSize, (offset + size + lineSize - 1) / lineSize
}

// intact reports whether the lines with the given range of the page match their parity.
func (im *image) intact(offset, size uint64) bool {
	from, to := linesOf(offset, size)
	var want byte
	for _, parity := range im.parity[from:to] {
		want ^= parity
	}
	return parityOf(im.data[from*lineSize:to*lineSize]) == want
}

// copyTo fills p from an offset in the page, and reports whether those bytes are intact.
func (im *image) copyTo(p []byte, offset uint64) bool {
	copy(p, im.data[offset:])
	return im.intact(offset, uint64(len(p)))
}

// store puts bytes at an offset in an image that has not been published yet.
func (im *image) store(offset uint64, bytes []byte) {
	from, to := linesOf(offset, uint64(len(bytes)))
	toggleParity := func() {
		for i := from; i < to; i++ {
			im.parity[i] ^= parityOf(im.data[i*lineSize:][:lineSize])
		}
	}
	toggleParity() // takes the old bytes out
	copy(im.data[offset:], bytes)
	toggleParity()
}

// discardIfDamaged removes the image of a clean page if it is damaged, so that a fill can replace it. A dirty page keeps its
// image until it has been flushed, which shows whether the dirty bytes themselves are damaged.
func (c *Cache) discardIfDamaged(p *page) {
	clean := len(p.dirty) == 0 && len(p.flushing) == 0
	if p.image == nil || !clean || p.image.intact(0, message.PageSize) {
		return
	}
	c.setImage(p, nil)
	c.reconcile(p)
	if c.OnDiscard != nil {
		c.OnDiscard(message.Addr(p.lease.address(p.number)))
	}
}
