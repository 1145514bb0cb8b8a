package rig

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/lab/bench"
	"dmalloc/message"
)

// The generator shares the machine with the cluster, and must offer ten times what that can serve. So each load has requests that
// cost the client far less than the nodes.
const (
	overloadTargets = 8 // the documents or blocks over which a load is spread

	overloadNamespace = "bench-overload"
	overloadEntries   = 2000 // of each document, all of which an edit rewrites
	overloadText      = 400  // bytes in each entry
	overloadBlock     = message.MaxData
)

// overloadRequest is bench.OverloadConfig.Request.
type overloadRequest = func(ctx context.Context, n int) error

// overload measures each load at ten times the rate that the cluster can serve.
func (s *Session) overload(ctx context.Context) error {
	if !s.JSON {
		s.describeMachine("each request has " + bench.OverloadTimeout.String())
		fmt.Fprintf(s.Out, "%-26s %8s %10s %12s %8s %12s %9s %8s %11s\n",
			"load", "best/s", "offered/s", "completed/s", "of best", "idle p50 ms", "p50 ms", "drain s", "recovery s")
	}
	if err := s.overloadWithEdits(ctx); err != nil {
		return err
	}
	return s.overloadWithBlocks(ctx)
}

func (s *Session) overloadWithEdits(ctx context.Context) error {
	if _, err := s.heap.MakeNamespace(ctx, overloadNamespace, message.Pager{}); err != nil {
		return err
	}
	defer func() { _ = s.heap.DropNamespace(context.WithoutCancel(ctx), overloadNamespace) }()

	path := func(n int) string { return overloadNamespace + "/" + strconv.Itoa(n%overloadTargets) }
	body := json.RawMessage(`{"text":"` + strings.Repeat("x", overloadText) + `"}`)
	entry := func(n int) client.DocumentEntry {
		return client.DocumentEntry{ID: "e" + strconv.Itoa(n%overloadEntries), Body: body}
	}
	document := new(client.Document)
	for n := range overloadEntries {
		document.Entries = append(document.Entries, entry(n))
	}
	for n := range overloadTargets {
		if _, err := s.heap.PutDocument(ctx, path(n), document, client.AnyVersion); err != nil {
			return err
		}
	}

	return s.measureOverload(ctx, "edit of a large document", func(ctx context.Context, n int) error {
		edit := &client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentModify, Entry: entry(n)}}}
		_, err := s.conns[n%len(s.conns)].EditDocument(ctx, path(n), edit, client.AnyVersion)
		return err
	})
}

func (s *Session) overloadWithBlocks(ctx context.Context) error {
	blocks, err := bench.Fill(ctx, s.heaps, 1, overloadTargets, overloadBlock)
	defer func() {
		for _, a := range blocks {
			_ = s.heap.Free(context.WithoutCancel(ctx), a)
		}
	}()
	if err != nil {
		return err
	}

	size := message.SizeText(overloadBlock)
	data := []byte(strings.Repeat("x", overloadBlock))
	err = s.measureOverload(ctx, "write of "+size, func(ctx context.Context, n int) error {
		_, err := s.heaps[n%len(s.heaps)].WriteAt(ctx, data, blocks[n%len(blocks)])
		return err
	})
	if err != nil {
		return err
	}
	return s.measureOverload(ctx, "read of "+size, func(ctx context.Context, n int) error {
		read := message.New(message.READ) // what ReadAt sends; that would need a buffer for each of the many waiting requests
		read.Address = blocks[n%len(blocks)]
		read.Size = overloadBlock
		company, _ := read.Address.Company()
		_, err := s.conns[n%len(s.conns)].RPC.Ask(ctx, company, read)
		return err
	})
}

// measureOverload runs one measurement, and prints its row.
func (s *Session) measureOverload(ctx context.Context, load string, request overloadRequest) error {
	cfg := bench.OverloadConfig{Request: request, Clients: s.Clients, Warmup: s.Warmup, Length: s.Length}
	r, err := bench.Overload(ctx, cfg)
	if err != nil {
		return fmt.Errorf("%s: %w", load, err)
	}

	if s.JSON {
		return json.NewEncoder(s.Out).Encode(struct {
			Load string `json:"load"`
			bench.OverloadReport
		}{load, r})
	}
	recovery := fmt.Sprintf("%.2f", r.Recovery)
	if !r.Recovered {
		recovery = "> " + recovery
	}
	fmt.Fprintf(s.Out, "%-26s %8.0f %10.0f %12.0f %7.0f%% %12.1f %9.1f %8.2f %11s\n",
		load, r.Best, r.Offered, r.Completed, 100*r.Completed/r.Best, r.IdleP50/1e3, r.P50/1e3, r.Drain, recovery)
	return nil
}
