package past

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"iter"
	"strconv"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// Register is a register in a snapshot.
type Register struct {
	Address uint64
	Value   []byte
}

// registerHeader is the size of what precedes a value in the stream: the address (8 bytes) and the value's length (4 bytes),
// little endian.
const registerHeader = 12

// RegisterWriter writes the registers of a snapshot as a stream of chunks. It omits their tags (version numbers), so a register
// that was rewritten with the same value takes no new space.
type RegisterWriter struct {
	stream *image.Stream
	set    message.RegisterSet
}

// NewRegisterWriter returns a writer that puts its chunks into sink.
func NewRegisterWriter(sink image.Sink) *RegisterWriter {
	return &RegisterWriter{stream: image.NewStream(sink)}
}

// Add appends a register. Addresses must increase.
func (w *RegisterWriter) Add(r Register) error {
	var head [registerHeader]byte
	binary.LittleEndian.PutUint64(head[:], r.Address)
	binary.LittleEndian.PutUint32(head[8:], uint32(len(r.Value)))
	_, _ = w.stream.Write(head[:]) // the next call returns the same error
	_, err := w.stream.Write(r.Value)
	w.stream.Mark() // ends the element, so that a chunk may end here

	w.set.Count++
	w.set.Size += uint64(len(r.Value))
	return err
}

// End completes the stream, and returns its description for the manifest.
func (w *RegisterWriter) End() (*message.RegisterSet, error) {
	root, err := w.stream.End()
	w.set.Image = root.String()
	return &w.set, err
}

// Registers lists the snapshot's registers in address order. The caller owns the values.
func (h *Heap) Registers() iter.Seq2[Register, error] {
	return func(yield func(Register, error) bool) {
		if h.Record.Registers == nil {
			return
		}
		d := registerDecoder{emit: func(r Register) bool { return yield(r, nil) }}
		err := image.Read(h.src, registerRoot(h.Record), d.write)
		if err == nil {
			err = d.end(*h.Record.Registers)
		}
		if err != nil && !errors.Is(err, errStopped) { // errStopped means that the caller has left its loop
			yield(Register{}, err)
		}
	}
}

// registerRoot returns the root of the registers of a record that has some. Parse has checked the name.
func registerRoot(r message.SnapshotRecord) (root image.Name) {
	_ = root.UnmarshalText([]byte(r.Registers.Image))
	return root
}

// registerDecoder decodes a stream of registers, which arrives in arbitrary slices.
type registerDecoder struct {
	emit        func(Register) bool
	pending     []byte // the beginning of a register
	count, size uint64 // the number of decoded registers, and the total size of their values
	last        uint64 // the previous address
}

// write takes the next slice of the stream, and emits the registers that it completes.
func (d *registerDecoder) write(p []byte) error {
	d.pending = append(d.pending, p...)
	for len(d.pending) >= registerHeader {
		address := binary.LittleEndian.Uint64(d.pending)
		size := uint64(binary.LittleEndian.Uint32(d.pending[8:]))
		outOfOrder := d.count > 0 && address <= d.last
		if size > message.MaxData || outOfOrder {
			return message.Errorf(message.Corrupt, "register %d of the snapshot is too large or out of order", address)
		}

		end := registerHeader + int(size)
		if len(d.pending) < end {
			break
		}
		if !d.emit(Register{address, bytes.Clone(d.pending[registerHeader:end])}) {
			return errStopped
		}

		d.pending = d.pending[end:]
		d.count++
		d.size += size
		d.last = address
	}
	return nil
}

// end checks that the stream held exactly what the manifest declares.
func (d *registerDecoder) end(want message.RegisterSet) error {
	if len(d.pending) > 0 || d.count != want.Count || d.size != want.Size {
		return message.Errorf(message.Corrupt, "the snapshot has %d complete registers of %d bytes in all, but its manifest declares %d of %d bytes", d.count, d.size, want.Count, want.Size)
	}
	return nil
}

// RegistersNotIn lists the addresses of the snapshot's registers that other does not have, in order.
func (h *Heap) RegistersNotIn(other *Heap) iter.Seq2[uint64, error] {
	return func(yield func(uint64, error) bool) {
		err := join(h.Registers(), other.Registers(), compareAddresses, func(own, theirs *Register) error {
			if theirs == nil && !yield(own.Address, nil) {
				return errStopped
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopped) {
			yield(0, err)
		}
	}
}

func compareAddresses(a, b *Register) int { return cmp.Compare(a.Address, b.Address) }

// registers is the part of Heap.Diff for registers. It reports nothing if the first snapshot was taken without the registers,
// because restoring it would not change them (PAST2).
func (d *differ) registers(emit func(Change) error) error {
	from, to := d.from.Record.Registers, d.to.Record.Registers
	if from == nil {
		return nil
	}
	if to != nil && from.Image == to.Image { // the same root hash
		return nil
	}

	// join pairs the registers with the same address. a or b is nil if only the other snapshot has the register.
	return join(d.from.Registers(), d.to.Registers(), compareAddresses, func(a, b *Register) error {
		if a != nil && b != nil && bytes.Equal(a.Value, b.Value) {
			return nil
		}
		address := cmp.Or(a, b).Address
		return emit(Change{Kind: "register_" + action(a != nil, b != nil), Key: strconv.FormatUint(address, 10)})
	})
}
