package integration_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"testing"
	"time"

	"dmalloc/client/jobs"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// Whichever node is asked, a job runs where its register is, and a job that writes gets its permit.
func TestJobRunsWhereItsDataIs(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Smoke(t, 2, func(s *message.Settings) { s.RegisterReplicas = 1 })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		testcluster.Must[message.Job](t)(c.Heap().AddJob(ctx, "writes", fixture.WaitingJob(true)))
		if _, err := c.Heap().WriteRegister(ctx, 1, []byte("go")); err != nil {
			t.Fatal(err)
		}
		for id := range c.Nodes {
			q := message.JobRequest{Job: "writes", Addresses: []message.JobAddress{{Number: 1}, {Number: 1}}}
			result := testcluster.Must[message.JobResult](t)(c.Nodes[id].Heap().RunJob(ctx, q))
			if result.Holds[result.Node] != 2 {
				t.Errorf("asked node %s: the job ran on node %s, and its data is on %v", id, result.Node, result.Holds)
			}
		}
		if r, err := c.Heap().ReadRegister(ctx, 1); err != nil || string(r.Value) != "x" {
			t.Errorf("the register holds %q, %v", r.Value, err)
		}
	})
}

// The node that runs a job may have missed the news that its module was replaced or removed. A client from outside stands for
// that node here, because nobody sends it the news.
func TestJobIsFoundInTheCurrentDirectory(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		heap := h.Nodes[1].Heap()
		if _, err := heap.AddJob(ctx, "waits", fixture.WaitingJob(false)); err != nil {
			t.Fatal(err)
		}
		outside := h.Dial(0)
		if _, err := outside.Jobs(ctx); err != nil {
			t.Fatal(err)
		}

		second, err := heap.AddJob(ctx, "waits", fixture.WaitingJob(true))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := jobs.Find(ctx, outside.JobClient, "waits"); err != nil || got != second {
			t.Errorf("after it was replaced: %+v, %v; want %+v", got, err, second)
		}
		if err := heap.DropJob(ctx, "waits"); err != nil {
			t.Fatal(err)
		}
		if got, err := jobs.Find(ctx, outside.JobClient, "waits"); message.CodeOf(err) != message.NoSuchJob {
			t.Errorf("after it was removed: %+v, %v", got, err)
		}
		if jobs, err := outside.Jobs(ctx); err != nil || len(jobs) != 0 {
			t.Errorf("listed after it was removed: %+v, %v", jobs, err)
		}
	})
}

// A module of two pieces leaves none behind when it is replaced or removed.
func TestModuleLifecycle(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.New(t, 1).Dial(0), t.Context()
		pieces := func() int { return len(ok(jobs.UnlistedPieces(ctx, h.JobClient, &message.Directory{}))(t)) }

		// A custom section makes the module longer than one piece.
		const padding = 512 << 10
		module := binary.AppendUvarint(append(fixture.WaitingJob(false), 0), padding)
		module = append(module, make([]byte, padding)...)

		first := ok(h.AddJob(ctx, "j", module))(t)
		if got, err := jobs.Module(ctx, h.JobClient, first); err != nil || !bytes.Equal(got, module) {
			t.Errorf("read %d of %d bytes: %v", len(got), len(module), err)
		}
		if _, err := h.AddJob(ctx, "j", module); err != nil || pieces() != 2 {
			t.Errorf("after a replacement there are %d pieces, want 2: %v", pieces(), err)
		}
		if _, err := jobs.Module(ctx, h.JobClient, first); message.CodeOf(err) != message.NoSuchJob {
			t.Errorf("reading the replaced module: %v", err)
		}
		if err := h.DropJob(ctx, "j"); err != nil || pieces() != 0 {
			t.Errorf("after the removal there are %d pieces: %v", pieces(), err)
		}
	})
}
