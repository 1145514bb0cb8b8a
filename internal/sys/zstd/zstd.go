package zstd

import (
	"io"

	"github.com/klauspost/compress/zstd"
)

// Ctx compresses and decompresses whole buffers.
type Ctx struct{}

// NewCtx returns a Ctx.
func NewCtx() Ctx { return Ctx{} }

// CompressBound returns an upper bound for the compressed size of n bytes. Incompressible data is stored as it is, with
// 3 bytes of overhead for each block and at most 22 for the frame.
func CompressBound(n int) int { return n + n/256 + 64 }

// CompressLevel compresses src. The result uses the memory of dst if it fits.
func (Ctx) CompressLevel(dst, src []byte, level int) ([]byte, error) {
	return NewWriterLevel(nil, level).EncodeAll(src, dst[:0]), nil
}

// DecompressInto decompresses src into dst, and returns the number of bytes written.
func (Ctx) DecompressInto(dst, src []byte) (int, error) {
	out, err := Decompress(dst, src)
	if len(out) > len(dst) {
		return 0, io.ErrShortBuffer // Decompress has had to allocate a larger buffer
	}
	return copy(dst, out), err
}

// Decompress decompresses src. The result uses the memory of dst if it fits.
func Decompress(dst, src []byte) ([]byte, error) {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return d.DecodeAll(src, dst[:0])
}

// NewWriterLevel returns a writer that compresses to w. Close flushes it.
func NewWriterLevel(w io.Writer, level int) *zstd.Encoder {
	e, err := zstd.NewWriter(
		w,
		zstd.WithEncoderLevel(zstd.EncoderLevelFromZstd(level)),
		zstd.WithEncoderConcurrency(1),
		zstd.WithZeroFrames(true), // write a frame even for empty input
	)
	if err != nil {
		panic(err) // these options are valid for every level
	}
	return e
}
