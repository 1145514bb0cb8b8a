package integration_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
	_ "dmalloc/repl/features" // the commands
)

// Each company answers well within the timeout, but all of them together take longer.
func TestAllocationsOfManySlowCompanies(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		conn := testcluster.New(t, 1, testcluster.Companies(8)).Dial(0)
		a := ok(conn.Malloc(t.Context(), 8))(t)
		conn.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op == message.TABLE {
				time.Sleep(200 * time.Millisecond)
			}
		})
		var out strings.Builder
		repl.Run(t.Context(), repl.Options{Heap: conn.Heap, Commands: []string{"set timeout 1s", "t"}, Output: "json", Out: &out, Err: io.Discard})
		if !strings.Contains(out.String(), a.Address.String()) || strings.Contains(out.String(), `"ok":false`) {
			t.Errorf("`t` printed %s", out.String())
		}
	})
}
