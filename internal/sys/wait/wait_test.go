package wait

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if !Sleep(ctx, time.Second) || ctx.Err() != nil {
			t.Error("a sleep shorter than the deadline did not finish before it")
		}
		if Sleep(ctx, time.Hour) {
			t.Error("a sleep longer than the deadline finished")
		}
	})
}

func TestEachRunsInParallelAndReportsAnError(t *testing.T) {
	failure := errors.New("failed")
	var started sync.WaitGroup
	started.Add(3)
	done := make([]bool, 3)
	err := Each([]int{0, 1, 2}, func(i int) error {
		started.Done()
		started.Wait()
		done[i] = true
		if i == 1 {
			return failure
		}
		return nil
	})
	if err != failure || !done[0] || !done[1] || !done[2] {
		t.Errorf("Each returned %v after the calls %v", err, done)
	}
}

func TestSignalsAreMerged(t *testing.T) {
	c := make(chan struct{}, 1)
	Signal(c)
	Signal(c)
	if len(c) != 1 {
		t.Errorf("%d signals are pending, want 1", len(c))
	}
}
