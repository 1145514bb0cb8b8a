package integration_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Python sends every write in this way.
func TestKeyedWriteThroughAHandle(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3)
		// directoryIndex adds an entry to the directory's log, and returns its index.
		directoryIndex := func() uint64 {
			m := message.New(message.RECORD)
			m.Client, m.Seq, m.Low = newSpanKey(), 1, 1
			message.Set(m, message.RecordRequest{Step: message.RecordResult})
			return testcluster.Must[*message.Message](t)(a.Heap().RPC.Forward(t.Context(), 0, m)).Index
		}
		for _, size := range []int{8, 2 * message.MaxData} {
			var block, successor struct{ Address, Handle string }
			malloc := fmt.Sprintf(`POST /v1/malloc {"size":%d}`, size)
			if err := json.Unmarshal([]byte(a.Do(t, malloc)), &block); err != nil {
				t.Fatal(err)
			}
			write := func(key string, size, want int) {
				t.Helper()
				w := a.Send(1, "PUT /v1/memory/"+block.Handle+"+0 "+strings.Repeat("x", size), "Idempotency-Key: "+key)
				if w.Code != want {
					t.Errorf("the write %s of %d bytes: %d %s; want status %d", key, size, w.Code, w.Body, want)
				}
			}

			before := directoryIndex()
			write("first", size, http.StatusOK)
			if entries := directoryIndex() - before - 1; size <= message.MaxData && entries != 0 {
				t.Errorf("a small write took %d log entries in the directory", entries)
			}
			write("too-long", size+1, http.StatusBadRequest)

			if err := json.Unmarshal([]byte(a.Do(t, "DELETE /v1/allocations/"+block.Handle, malloc)), &successor); err != nil {
				t.Fatal(err)
			}
			write("first", size, http.StatusOK)
			write("late", size, http.StatusNotFound)
			if strings.Contains(a.Do(t, "GET /v1/memory/"+successor.Handle), "x") {
				t.Errorf("a write to %s has reached the next allocation, at %s", block.Address, successor.Address)
			}
		}
	})
}
