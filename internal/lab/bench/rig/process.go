package rig

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"time"

	"dmalloc/internal/lab/bench/compare"
	"dmalloc/internal/lab/bench/peer"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/owner/raw"
	"dmalloc/message"
)

const endLimit = 30 * time.Second // time allowed to a client process in addition to its measurement

// Program is the path of this executable. Each measurement runs in a new process of it.
type Program string

// This returns the running executable.
func This() (Program, error) {
	name, err := os.Executable()
	return Program(name), err
}

// client runs one measurement in a child process.
func (p Program) client(ctx context.Context, o peer.Order) (r peer.Result, err error) {
	if o.Length > 0 { // a file transfer has no length, and gets no time limit here
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 2*(o.Warmup+o.Length)+endLimit)
		defer cancel()
	}

	out, err := p.process(ctx, "", bytes.NewReader(message.JSON(o)), "bench", "client")
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(out, &r); err != nil {
		return r, fmt.Errorf("unexpected output from the client of %s: %q: %w", o.Peer, out, err)
	}
	return r, nil
}

// process runs this executable and returns its standard output. An error includes the end of its standard error.
func (p Program) process(ctx context.Context, dir string, in io.Reader, args ...string) ([]byte, error) {
	cmd := peer.Command(ctx, append([]string{string(p)}, args...)...)
	cmd.Stdin = in
	return peer.Output(ctx, cmd, dir)
}

// Serve runs one measurement and writes its result to out. It is the child side of Program.client.
func Serve(ctx context.Context, o peer.Order, out io.Writer, start Inside) error {
	owner.LogTo(slog.New(slog.DiscardHandler)) // silences Dragonboat
	do := peer.Do
	if o.Work == compare.Inside { // leased reads from a node in this process
		do = start.readLeased
	} else if o.Peer != peer.RawInside {
		// Keep the client from competing with the servers for every CPU. Inside and RawInside run their servers in this process.
		runtime.GOMAXPROCS(1)
	}

	r, err := do(ctx, o)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(r)
}

// ServeRaw runs a replica of raw Dragonboat until ctx ends.
func ServeRaw(ctx context.Context, cfg raw.ServerConfig) error {
	owner.LogTo(slog.New(slog.DiscardHandler))           // silences Dragonboat
	runtime.GOMAXPROCS(max(2, min(4, runtime.NumCPU()))) // as on a node
	return raw.Serve(ctx, cfg)
}

// readLeased measures reads of leased pages from a node embedded in this process.
func (start Inside) readLeased(ctx context.Context, o peer.Order) (peer.Result, error) {
	heap, end, err := start(ctx, o.Dir)
	if err != nil {
		return peer.Result{}, err
	}
	defer end()

	a, err := heap.Malloc(ctx, leasedBytes)
	if err != nil {
		return peer.Result{}, err
	}
	if _, err := heap.Lease(ctx, a.Address, "r", message.MaxLease*time.Millisecond); err != nil {
		return peer.Result{}, err
	}

	row, err := spinReads(ctx, o.Work, runtime.NumCPU(), o.Size, o.Warmup, o.Length, func(p []byte, at int) error {
		return heap.ReadAt(ctx, p, a.Address+message.Addr(at))
	})
	return peer.ResultOf(row, ""), err
}
