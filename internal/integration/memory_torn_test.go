package integration_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/command/longread"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// eachFormat is eachBlock in both data formats, whose reads are validated differently.
func eachFormat(t *testing.T, test func(*testing.T, *transferBench)) {
	for _, format := range []int{message.PreviousFormat, message.LatestFormat} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) { eachBlock(t, test, testcluster.Format(format)) })
	}
}

// middle returns the offset of n bytes that cross the last boundary of the block.
func (b *transferBench) middle(n int) int {
	boundaries := b.boundaries()
	return boundaries[len(boundaries)-1] - n/3
}

// While a writer alternates between two contents, every read of up to 4 MiB succeeds, and returns one of them.
func TestTransfersAreNotTorn(t *testing.T) {
	slow.Thorough(t)
	eachFormat(t, func(t *testing.T, b *transferBench) {
		reader := b.api.Dial(0)
		for _, n := range []int{100, message.MaxAtomic} {
			a := b.at(b.middle(n))
			states := [][]byte{b.fresh(n), b.fresh(n)}
			ok(b.heap.Write(t.Context(), states[0], a))(t)

			writing, done := context.WithCancel(t.Context())
			var writer sync.WaitGroup
			writer.Go(func() {
				defer done()
				for turn := range 8 {
					if _, err := b.heap.Write(t.Context(), states[turn%2], a); err != nil {
						t.Errorf("write %d bytes: %v", n, err)
					}
				}
			})
			got := make([]byte, n)
			for reads := 0; writing.Err() == nil && reads < 64; reads++ {
				err := reader.ReadAt(t.Context(), got, a)
				if err != nil || !bytes.Equal(got, states[0]) && !bytes.Equal(got, states[1]) {
					t.Errorf("a read of %d bytes is torn, or has failed: %v", n, err)
					break
				}
			}
			writer.Wait()
		}
	})
}

// A read in several calls fails if one of its bytes changes meanwhile, and only then.
func TestLongReadDetectsChanges(t *testing.T) {
	slow.Thorough(t)
	eachFormat(t, func(t *testing.T, b *transferBench) {
		const first, size = 50, 8 << 20
		for offset, want := range map[int]message.Code{
			first - 1:        message.Done, // in the same page
			first:            message.Conflict,
			first + 1<<20:    message.Conflict,
			first + size/2:   message.Conflict,
			first + size:     message.Done,
			len(b.want) - 10: message.Done,
		} {
			ctx := longread.Begin(t.Context(), b.at(first), size)
			p := make([]byte, size-100)
			check(t, b.heap.ReadAt(ctx, p, b.at(first)))
			b.want[offset]++
			ok(b.heap.Write(t.Context(), b.want[offset:][:1], b.at(offset)))(t)
			if err := b.heap.ReadAt(ctx, p[:100], b.at(first+len(p))); message.CodeOf(err) != want {
				t.Errorf("after a write at offset %d, the last call returned %v, want %s", offset, err, want)
			}
		}
	})
}

// A read into one buffer corrects the pages that change while it runs.
func TestLargeReadCatchesUp(t *testing.T) {
	eachBlock(t, func(t *testing.T, b *transferBench) {
		reader := b.api.Dial(0)
		var written atomic.Bool
		reader.SetTrace(func(e client.Event) {
			isPiece := e.Message != nil && len(e.Message.Data) == message.MaxData
			if !isPiece || written.Swap(true) {
				return
			}
			for offset := 0; offset < len(b.want); offset += message.MaxData / 2 { // one piece has been read, so change all of them
				b.want[offset] = 1
				if _, err := b.heap.Write(t.Context(), []byte{1}, b.at(offset)); err != nil {
					t.Error(err)
				}
			}
		})
		got := make([]byte, len(b.want))
		check(t, reader.ReadAt(t.Context(), got, b.x.Address))
		if got[0] != 1 || !bytes.Equal(got, b.want) {
			t.Error("the read lacks writes that ended before it did, although it may have later ones")
		}
	})
}

// writingReader is a heap that changes the first byte of each part that it has read.
type writingReader struct {
	*client.Heap
	turn chan struct{} // orders the parts, so that a write precedes the last of them
}

func (h *writingReader) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	h.turn <- struct{}{}
	defer func() { <-h.turn }()
	if err := h.Heap.ReadAt(ctx, p, a); err != nil {
		return err
	}
	_, err := h.Write(ctx, []byte{p[0] + 1}, a)
	return err
}

// A streamed read that turns out to be torn fails visibly, and replaces no file.
func TestTornStreamsFail(t *testing.T) {
	eachBlock(t, func(t *testing.T, b *transferBench) {
		file := filepath.Join(t.TempDir(), "copy")
		check(t, os.WriteFile(file, []byte("old"), 0o600))
		for _, line := range []string{fmt.Sprintf("r %s %s", b.x.Address, file), "r " + b.x.Address.String()} {
			var out, said shellBuffer
			heap := &writingReader{Heap: b.heap, turn: make(chan struct{}, 1)}
			o := repl.Options{Heap: heap, In: strings.NewReader(""), Out: &out, Err: &said, Commands: []string{line}}
			if status := repl.Run(t.Context(), o); status != repl.ExitFailed {
				t.Errorf("%s: status %d", line, status)
			}
			wantText(t, line, said.take(), "changed during the read")
		}
		if got := ok(os.ReadFile(file))(t); string(got) != "old" {
			t.Errorf("the file was replaced by %d bytes", len(got))
		}

		// The node has read the first part, and waits for the client to take it.
		url := "http://" + b.api.Nodes[0].Status().HTTP + "/v1/memory/" + b.x.Address.String()
		response := ok(b.api.HTTPClient().Get(url))(t)
		defer response.Body.Close()
		ok(b.heap.Write(t.Context(), b.fresh(100), b.x.Address))(t)
		if _, err := io.Copy(io.Discard, response.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("the torn response ends with %v", err)
		}
	})
}

func TestRejectedUploadChangesNothing(t *testing.T) {
	eachBlock(t, func(t *testing.T, b *transferBench) {
		for _, n := range []int{message.MaxData + 1, message.MaxAtomic, message.MaxAtomic + 1} {
			p := b.fresh(n)
			sum := sha256.Sum256(p)
			p[0]++
			digest := "Content-Digest: sha-256=:" + base64.StdEncoding.EncodeToString(sum[:]) + ":"
			if w := b.api.Send(0, fmt.Sprintf("PUT /v1/memory/%s %s", b.x.Address, p), digest); w.Code != http.StatusBadRequest {
				t.Errorf("%d damaged bytes: %d %s", n, w.Code, w.Body)
			}
			if _, err := b.heap.Write(t.Context(), p, b.at(len(b.want)-message.MaxData)); message.CodeOf(err) != message.OutOfBounds {
				t.Errorf("%d bytes that do not fit: %v", n, err)
			}
		}
		b.verify(t, "a refused write", 0, len(b.want))
	})
}

// A retry of an atomic write gets the first result and writes nothing, even after the allocation has been freed.
func TestAtomicWriteIsAppliedOnce(t *testing.T) {
	eachBlock(t, func(t *testing.T, b *transferBench) {
		const n = 2 * message.MaxData
		ctx, offset := t.Context(), b.middle(n)
		first, second := b.fresh(n), b.fresh(n)
		writeBoth := func() [2]client.Written { // under one key
			h := b.heap.Idempotent(message.ClientID{1})
			return [2]client.Written{ok(h.Write(ctx, first, b.at(offset)))(t), ok(h.Write(ctx, second, b.at(offset)))(t)}
		}
		want := writeBoth()
		copy(b.want[offset:], second)
		b.verify(t, "the second write under a key", offset, n)

		copy(b.want[offset:], b.fresh(n))
		ok(b.heap.Write(ctx, b.want[offset:][:n], b.at(offset)))(t)
		retried := writeBoth()
		b.verify(t, "a retry", offset, n)

		check(t, b.heap.Free(ctx, b.x.Address))
		if freed := writeBoth(); retried != want || freed != want || want[0].Index == 0 {
			t.Errorf("the results are %v, then %v, and %v after the free", want, retried, freed)
		}
	})
}
