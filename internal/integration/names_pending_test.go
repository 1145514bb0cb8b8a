package integration_test

import (
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// The survivor has a name that still waits for the directory. The other owners have confirmed the name, and then removed it.
func TestRecoveryFromAReplicaWithAPendingName(t *testing.T) {
	slow.Thorough(t)
	for _, request := range []message.Op{message.MALLOC, message.TAG} {
		testcluster.Subtest(t, request.String(), func(t *testing.T) {
			c := &nameTest{API: testcluster.NewAPI(t, 5, testcluster.Companies(1), testcluster.ReplaceAfter(time.Hour)), t: t, ctx: t.Context()}
			d := ok(c.Dial(0).Decided(c.ctx))(t)
			owners := d.Company(1).OwnerNodes()
			survivor, lost := owners[2], owners[:2]
			h := c.Dial(4)
			check(t, h.Lead(c.ctx, 1, lost[0]))
			kept := ok(h.MallocWith(c.ctx, 64, client.MallocOptions{Name: "kept"}))(t).Address
			unnamed := ok(h.Malloc(c.ctx, 64))(t).Address

			m := message.New(request)
			m.Client, m.Seq, m.Low = message.ClientID{1}, 1, 1
			m.Data = []byte("ghost")
			if request == message.MALLOC {
				m.Size = 64
			} else {
				m.Value, m.Address = message.TagIssue, unnamed
			}
			c.logOnly(m)
			c.Kill(survivor)
			c.Wait("the name", func() bool { _, err := h.Named(c.ctx, "ghost"); return err == nil })
			check(t, h.Unname(c.ctx, "ghost"))
			c.Kill(lost...)
			c.Restart(survivor)
			c.Wait("the recovery", func() bool { _, err := h.Recover(c.ctx, 1, true); return err == nil })

			time.Sleep(10 * time.Second)
			names := ok(h.Names(c.ctx))(t)
			if len(names) != 1 || names[0].Address != kept {
				t.Errorf("the names are %v, want only kept", names)
			}
			if a := ok(c.Nodes[survivor].Heap().RPC.Forward(c.ctx, 1, m))(t); a.Status != message.TooOld {
				t.Errorf("a retry of the lost request got %v, want TooOld", a.Err())
			}
			ok(h.MallocNamed(c.ctx, 64, "ghost"))(t)
		})
	}
}
