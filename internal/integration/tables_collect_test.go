package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// FENCE9
func TestNodesCollectUnusedChunks(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		_, c := startNode(t, 2)
		ctx, h := t.Context(), c.Dial(0)
		createTable(t, h.Heap, message.Table{Name: "files", Key: "content", Types: []json.RawMessage{json.RawMessage(`"bytes"`)}})
		chunks := func(n int, b byte) io.Reader { return bytes.NewReader(bytes.Repeat([]byte{b}, n*message.MaxValue)) }
		storedChunks := func() (n int) {
			var used uint64
			for _, x := range ok(h.Companies(ctx))(t) {
				used += x.Stored
			}
			return int(used / message.MaxValue)
		}
		kept := ok(h.TableLoad(ctx, "files", "", chunks(2, 'a'), client.AnyVersion))(t)

		// A client dies after two chunks.
		dying := c.Dial(0)
		short, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		die := interrupted(func() { _ = dying.Close() })
		if _, err := dying.TableLoad(short, "files", "", io.MultiReader(chunks(2, 'b'), die, chunks(1, 'b')), client.AnyVersion); err == nil {
			t.Fatal("the upload has outlived its connection")
		}
		if n := storedChunks(); n != 4 {
			t.Fatalf("%d chunks are stored after the interrupted upload, want 4", n)
		}

		// Another upload is slow, and lasts through two sweeps.
		pause := interrupted(func() { time.Sleep(41 * time.Minute) })
		slow := io.MultiReader(chunks(2, 'c'), pause, chunks(1, 'c'), pause, chunks(1, 'c'), pause, chunks(1, 'c'))
		late := ok(h.TableLoad(ctx, "files", "", slow, client.AnyVersion))(t)

		if n := storedChunks(); n != 2+5 {
			t.Errorf("%d chunks are stored, want the 7 of the two values", n)
		}
		ok(h.TableSave(ctx, "files", kept.Key, io.Discard))(t)
		ok(h.TableSave(ctx, "files", late.Key, io.Discard))(t)
	})
}
