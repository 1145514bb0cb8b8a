package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// The load is the only writer of its data, so every read must return the last value that was acknowledged.
var (
	rounds   = make(chan struct{}) // offers a value after each round
	stopLoad = make(chan struct{})
	outcome  = make(chan error, 1)
)

// startLoad begins to use a counter, a register, names and the table t in the background. It ends at the first failure.
func startLoad(ctx context.Context, h *client.Heap) (any, error) {
	counter, err := h.Malloc(ctx, 8)
	if err != nil {
		return nil, err
	}
	go func() { outcome <- runLoad(h, counter.Address) }()
	return "started", nil
}

func runLoad(h *client.Heap, counter message.Addr) error {
	for n := uint64(0); ; n++ {
		if err := round(h, counter, n); err != nil {
			return fmt.Errorf("round %d: %w", n, err)
		}
		select {
		case <-stopLoad:
			return checkKeys(h, n+1)
		case rounds <- struct{}{}:
		case <-time.After(2 * time.Millisecond):
		}
	}
}

func round(h *client.Heap, counter message.Addr, n uint64) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	text := strconv.FormatUint(n, 10)

	if before, err := h.FetchAdd(ctx, counter, 1); err != nil || before != n {
		return fmt.Errorf("the counter was %d (error %v)", before, err)
	}
	if _, err := h.TablePut(ctx, "t", text, []byte(strconv.Quote(text)), client.AnyVersion); err != nil {
		return fmt.Errorf("put: %w", err)
	}

	const register = 99
	if _, err := h.WriteRegister(ctx, register, []byte(text)); err != nil {
		return fmt.Errorf("write the register: %w", err)
	}
	if r, err := h.ReadRegister(ctx, register); err != nil || string(r.Value) != text {
		return fmt.Errorf("the register has %q (error %v)", r.Value, err)
	}

	// The name is free again only if the previous round's free has removed it.
	named, err := h.MallocNamed(ctx, 16, "load")
	if err != nil {
		return fmt.Errorf("allocate by name: %w", err)
	}
	if found, err := h.Named(ctx, "load"); err != nil || found != named.Address {
		return fmt.Errorf("the name of %s leads to %s (error %v)", named.Address, found, err)
	}
	return h.Free(ctx, named.Address)
}

// checkKeys reads the keys of all rounds.
func checkKeys(h *client.Heap, count uint64) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for n := range count {
		text := strconv.FormatUint(n, 10)
		if row, err := h.TableGet(ctx, "t", text); err != nil || string(row.Value) != strconv.Quote(text) {
			return fmt.Errorf("key %s has %s (error %v)", text, row.Value, err)
		}
	}
	return nil
}

// awaitProgress waits for some more rounds.
func awaitProgress(context.Context, *client.Heap) (any, error) {
	for range 5 {
		select {
		case <-rounds:
		case err := <-outcome:
			return nil, err
		}
	}
	return "ok", nil
}

// judgeLoad ends the load, and reports its first failure.
func judgeLoad(context.Context, *client.Heap) (any, error) {
	close(stopLoad)
	return "ok", <-outcome
}
