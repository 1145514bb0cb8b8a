package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/jobs"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// leftoverPatience is enough virtual time for the nodes to remove the leftovers of a module.
const leftoverPatience = 4 * time.Minute

// paddedModule returns a valid module that needs the given number of pieces of 512 KiB.
func paddedModule(pieces int) []byte {
	const sectionSize = 512 << 10
	module := fixture.WaitingJob(false)
	for range pieces - 1 {
		module = append(module, 0, 0x80, 0x80, 0x20) // a custom section of sectionSize bytes, whose name is empty
		module = append(module, make([]byte, sectionSize)...)
	}
	return module
}

// delayRequests delays a client's first request with the given operation for each register, or just the first if it has none.
func delayRequests(h *client.Conn, op message.Op, delay time.Duration) {
	var delayed sync.Map
	onRequests(h, func(m *message.Message) {
		if m.Op != op {
			return
		}
		if _, again := delayed.LoadOrStore(m.Address, true); !again {
			time.Sleep(delay)
		}
	})
}

func TestNodesRemoveTheLeftoversOfModules(t *testing.T) {
	slow.Thorough(t)
	for _, signed := range []bool{false, true} {
		testcluster.Subtest(t, fmt.Sprint("signed ", signed), func(t *testing.T) {
			c := testcluster.New(t, 4, testcluster.Companies(1), func(s *message.Settings) { s.Signed, s.RegisterReplicas = signed, 4 })
			ctx, h := t.Context(), c.Dial(0)
			module := paddedModule(2)
			kept := ok(h.AddJob(ctx, "kept", module))(t)
			leftovers := func() int { return len(ok(jobs.UnlistedPieces(ctx, h.JobClient, ok(h.Decided(ctx))(t)))(t)) }

			_ = ok(h.AddJob(ctx, "removed", module))(t)
			drop := message.New(message.JOBDROP) // all that a client does if it dies early in DropJob
			drop.Data = []byte("removed")
			check(t, ok(h.RPC.Forward(ctx, 0, drop))(t).Err())

			if _, err := h.AddJob(ctx, "invalid", []byte("not a module")); err == nil {
				t.Fatal("an invalid module was added, want an error")
			}

			const largest = 32
			dying := c.Dial(0)
			upload, die := context.WithCancel(ctx)
			defer die()
			dying.SetTrace(func(client.Event) {
				if leftovers() == 3+largest-1 {
					die()
				}
			})
			if _, err := dying.AddJob(upload, "killed", paddedModule(largest)); err == nil {
				t.Fatal("the killed upload has succeeded, want an error")
			}
			dying.SetTrace(nil)

			time.Sleep(leftoverPatience)
			if n := leftovers(); n != 0 {
				t.Errorf("%d pieces are left over, want none", n)
			}
			if got, err := jobs.Module(ctx, h.JobClient, kept); !bytes.Equal(got, module) {
				t.Errorf("the listed module has %d bytes (%v), want %d", len(got), err, len(module))
			}
		})
	}
}

// An upload may take any time while it makes progress. One that pauses for too long fails, and lists no broken module.
func TestSlowUploadOfAModule(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		_, c := startNode(t, 1)
		ctx, h, slow := t.Context(), c.Dial(0), c.Dial(0)
		module := paddedModule(6)

		delayRequests(slow, message.REGPUT, 90*time.Second)
		job := ok(slow.AddJob(ctx, "slow", module))(t)
		time.Sleep(leftoverPatience)
		if got, err := jobs.Module(ctx, h.JobClient, job); !bytes.Equal(got, module) {
			t.Errorf("the slow module has %d bytes (%v), want %d", len(got), err, len(module))
		}

		delayRequests(slow, message.JOBADD, leftoverPatience)
		if _, err := slow.AddJob(ctx, "paused", module); message.CodeOf(err) != message.NoSuchJob {
			t.Errorf("the paused upload returned %v, want NoSuchJob", err)
		}
		if listed := ok(h.Jobs(ctx))(t); len(listed) != 1 {
			t.Errorf("the jobs are %v, want only slow", listed)
		}
	})
}
