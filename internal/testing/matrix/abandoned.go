package matrix

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/jobs"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// In these operations, the client of a command of several steps dies halfway, and nobody repeats the command. Then nodes are killed.
// The nodes must finish the command or clean up after it.

// abandonedName is the name of the table, namespace or module that such a command works on.
const abandonedName = "abandoned"

// abandonAt runs a command, and cancels it at its first request with the given operation. It returns nil if it has canceled the
// command. It sees the requests through the trace function of the operator's client.
func (r *run) abandonAt(ctx context.Context, op message.Op, command func(context.Context) error) error {
	ctx, die := context.WithCancel(ctx)
	defer die()
	defer r.admin.SetTrace(nil)
	r.admin.SetTrace(func(e client.Event) {
		if e.Message != nil && e.Message.Op == op {
			die()
		}
	})

	err := command(ctx)
	if !errors.Is(ctx.Err(), context.Canceled) { // it ended before that request
		return err
	}
	return nil
}

// abandonDrop abandons the drop of a table at its first SCAN. By then the client has marked the table as dropped, but has not
// removed all of its keys.
func abandonDrop(r *run) {
	r.operate("abandon a drop", func(ctx context.Context) error {
		rows := strings.NewReader("key,value\na,1\nb,2\nc,3\nd,4\n")
		if _, err := r.admin.ImportTable(ctx, abandonedName, rows, client.ImportOptions{Create: true}); err != nil {
			return err
		}
		return r.abandonAt(ctx, message.SCAN, func(ctx context.Context) error {
			return r.admin.DropTable(ctx, abandonedName)
		})
	})
	outage(kill)(r) // kills some nodes and restarts them
	r.await("wait for the nodes to finish the drop", func(context.Context) error {
		if r.directory().Table(abandonedName) != nil {
			return errors.New("the table still exists")
		}
		return nil
	})
}

// abandonSwitches abandons a switch of a namespace to a pager that refuses ordinary writes, and then abandons the switch back. A
// switch changes both the directory and a marker key in each company, and the nodes must make those agree again.
func abandonSwitches(r *run) {
	switchTo := func(pager string) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := r.admin.MakeNamespace(ctx, abandonedName, message.Pager{Kind: pager})
			return err
		}
	}
	abandon := func(pager string, at message.Op) {
		r.operate("abandon a switch to "+pager, func(ctx context.Context) error {
			return r.abandonAt(ctx, at, switchTo(pager))
		})
		outage(kill)(r)
		r.await("wait for the nodes to finish the switch", r.checkMarkers)
	}

	open := oneOf(r.dice, "cluster", "live")                          // accepts ordinary writes
	closed := oneOf(r.dice, slots.PagerReadOnly, message.PagerCustom) // refuses them

	r.operate("create a namespace", switchTo(open))
	abandon(closed, message.GET) // by its first GET, which reads a marker, the client has changed the directory
	abandon(open, oneOf(r.dice, message.CHANGE, message.TABLEADD))
	r.operate("remove the namespace", func(ctx context.Context) error {
		if err := switchTo(open)(ctx); err != nil { // the abandoned switch may have left either pager
			return err
		}
		return r.admin.DropNamespace(ctx, abandonedName)
	})
}

// checkMarkers fails unless each company's marker agrees with the pager in the directory. A marker is a key that makes the
// company refuse ordinary writes to the namespace, even from clients whose directory is out of date.
func (r *run) checkMarkers(ctx context.Context) error {
	t := r.directory().Table(abandonedName)
	for c := message.CompanyID(1); int(c) < t.Reach(); c++ { // the companies that may have keys of the namespace
		m := message.New(message.GET)
		m.Data = slots.MarkerOf(t)
		a, err := r.admin.RPC.Forward(ctx, c, m)
		if err == nil {
			err = a.Err()
		}
		if err != nil {
			return err
		}

		refuses := a.GetReply().Version != 0      // the marker exists
		if refuses != slots.HasMarkers(t.Pager) { // HasMarkers reports whether this pager needs them
			return fmt.Errorf("the namespace is listed as %s, but company %s refuses writes: %t", t.Pager.Kind, c, refuses)
		}
	}
	return nil
}

// abandonUploadAndTransaction abandons the upload of a job's module after the client has stored the module's pieces, but before it
// has listed the module in the directory. The nodes must eventually remove the pieces. Meanwhile, it also checks what becomes of
// the allocations of transactions whose clients have died (sessions.go), which takes a long wait too.
func abandonUploadAndTransaction(r *run) {
	const collection = 3 * time.Minute // until the nodes remove the pieces; they cannot tell a dead client from a slow one sooner
	sessions := r.abandonSessions()
	r.operate("abandon the upload of a module", func(ctx context.Context) error {
		return r.abandonAt(ctx, message.DIRECTORY, func(ctx context.Context) error {
			_, err := r.admin.AddJob(ctx, abandonedName, fixture.WaitingJob(false)) // the module is never run
			return err
		})
	})
	outage(kill)(r)

	resume := r.load.Pause() // the workloads add modules too
	defer resume()
	r.endFaults()
	r.awaitHealth()
	time.Sleep(sessionCollection)
	r.checkSessions(sessions)
	time.Sleep(collection - sessionCollection)
	r.await("wait for the nodes to remove the module's pieces", func(ctx context.Context) error {
		pieces, err := jobs.UnlistedPieces(ctx, r.admin.JobClient, r.directory())
		if len(pieces) > 0 {
			return fmt.Errorf("%d pieces belong to no module", len(pieces))
		}
		return err
	})
}
