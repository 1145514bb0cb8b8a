package repl

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/repl/internal/stub"
)

// heldLocks is a heap in which somebody else holds every lock.
type heldLocks struct{ *stub.Cluster }

func (heldLocks) Lock(_ context.Context, name string, o client.LockOptions) (*client.Lock, error) {
	held := client.LockInfo{Name: name, Token: 7, Left: time.Hour}
	o.Waiting(held)
	time.Sleep(o.Wait)
	return nil, &client.LockHeldError{Info: held}
}

// A command that prints events, or has said what it waits for, does not also report that it is still running.
func TestWaitingCommandsShowNoProgress(t *testing.T) {
	for line, progress := range map[string]bool{
		"sleep 14":                   true,
		"kv watch t --for 14s":       false,
		"doc watch todo/a --for 14s": false,
		"lock a --wait 14s":          false,
	} {
		synctest.Test(t, func(t *testing.T) {
			var out, errs bytes.Buffer
			begin := time.Now()
			Run(t.Context(), Options{Heap: heldLocks{stub.WithTables(stub.New())}, Commands: []string{line}, In: strings.NewReader(""), Out: &out, Err: &errs})
			if took := time.Since(begin); took < 14*time.Second || strings.Contains(errs.String(), "still running") != progress {
				t.Errorf("%s took %v of simulated time, and reported:\n%s", line, took, &errs)
			}
		})
	}
}
