//go:build long

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"dmalloc/client"
)

// Somebody leaves the shell while live documents are edited. What was acknowledged by then is there at the next start.
func TestExitWhileLiveDocumentsAreEdited(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	up := func() *live {
		return drive(t, t.TempDir(), exec.Command(binary, "up", "-q", "-o", "json", "-n", "3", "--data", dir))
	}
	l := up()
	l.must("ns add cursors live")
	heap := l.dial(0)
	last := make([]int, 12) // edit of each document that was acknowledged
	var all sync.WaitGroup
	begun := make(chan struct{}, len(last))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for i := range last {
		all.Go(func() {
			for n := 1; ; n++ {
				c := client.DocumentChange{Kind: client.DocumentModify, Entry: client.DocumentEntry{ID: "at", Body: json.RawMessage(fmt.Sprintf(`{"n":%d}`, n))}}
				if n == 1 {
					c.Kind = client.DocumentInsert
				}
				if _, err := heap.EditDocument(ctx, fmt.Sprintf("cursors/d%d", i), &client.DocumentEdit{Changes: []client.DocumentChange{c}}, client.AnyVersion); err != nil {
					return // the cluster has gone
				}
				if last[i] = n; n == 20 {
					begun <- struct{}{}
				}
			}
		})
	}
	for range last {
		<-begun
	}
	if _, err := fmt.Fprintln(l.in, "exit"); err != nil {
		t.Fatal(err)
	}
	if err := l.cmd.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, l.err)
	}
	cancel()
	all.Wait()

	heap = up().dial(0)
	for i, n := range last {
		d, _, err := heap.Document(t.Context(), fmt.Sprintf("cursors/d%d", i))
		if err != nil {
			t.Fatal(err)
		}
		var is struct{ N json.Number }
		if err := json.Unmarshal(d.Entries[0].Body, &is); err != nil {
			t.Fatal(err)
		}
		if has, _ := strconv.Atoi(is.N.String()); has < n {
			t.Errorf("document %d was at edit %d of %d after the next start", i, has, n)
		}
	}
}
