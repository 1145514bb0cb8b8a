package fence

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

const directoryTimeout = 2 * time.Second

// refreshedText is the text with which the guard refuses a request whose table it had to fetch first. MayServeAgain looks for it.
const refreshedText = "the node has only now received the definition of the table; nothing was changed; try again"

// MayServeAgain reports whether a reply is the refusal that Admits gives after it has fetched a missing table. The request would
// now be admitted, so the node can serve it again at once.
func MayServeAgain(a *message.Message) bool { return a.Text == refreshedText }

// Guard checks the requests of one node.
type Guard struct {
	host           service.Host
	freshDirectory func(context.Context) (*message.Directory, error)
	stalls         *stall.Watch            // tells whether the process was paused while a request waited
	catalog        atomic.Pointer[catalog] // cached; see tables

	mu      sync.Mutex                     // guards what follows
	repairs map[message.CompanyID]*repairs // the state of the repairs of each company's tables (FENCE3)
}

// New returns a node's Guard. freshDirectory must read the directory linearizably and update the node's copy.
func New(
	host service.Host,
	stalls *stall.Watch,
	freshDirectory func(context.Context) (*message.Directory, error),
) *Guard {
	return &Guard{host: host, stalls: stalls, freshDirectory: freshDirectory, repairs: map[message.CompanyID]*repairs{}}
}

// Service returns the callbacks that the node must call.
func (g *Guard) Service() service.Service {
	return service.Service{
		Name:     "fence",
		Run:      g.finishAbandoned,
		Handlers: map[message.Op]service.Handler{message.TABLEDROP: g.handleDrop},
	}
}

// catalog has the tables of one directory by their binary IDs.
type catalog struct {
	*message.Directory
	byID map[string]*message.Table
}

// tables returns the catalog of the cached directory.
func (g *Guard) tables() *catalog {
	d := g.host.Directory()
	c := g.catalog.Load()
	if c == nil || c.Directory != d {
		c = &catalog{d, map[string]*message.Table{}}
		for i := range d.Tables {
			if id, err := hex.DecodeString(d.Tables[i].ID); err == nil && len(id) == message.TableID {
				c.byID[string(id)] = &d.Tables[i]
			}
		}
		g.catalog.Store(c)
	}
	return c
}

// Admits reports whether replica r may serve m. Otherwise it replies.
func (g *Guard) Admits(r *owner.Replica, m *message.Message, reply service.Reply) bool {
	if r.Generation == 0 && m.Op == message.FEED { // only FENCE3 applies to a change feed, and only after a rollback
		return true
	}

	code, why := g.check(r, m)
	switch {
	case code == message.Done:
		return true
	case code == message.Missing && !r.Leads(): // a follower may be behind, so let the leader decide
		reply(r.NotLeader(m))
	case code == message.Missing: // the table may be newer than this node's directory, or its marker newer than the replica
		received := g.stalls.Now()
		g.host.Slow(m, reply, directoryTimeout, func(ctx context.Context) (*message.Message, error) {
			return g.recheck(ctx, r, m, received), nil
		})
	default:
		reply(m.Answer(code, why))
	}
	return false
}

// recheck brings the directory and the replica up to date, and checks m again. It returns the reply to m, which is always a
// refusal. If m now passes, the refusal has refreshedText, which makes the node serve m again. The exception is a process that has
// been paused since m was received: the client may have given up, so RejectLate may leave it to the client to resend m.
func (g *Guard) recheck(
	ctx context.Context,
	r *owner.Replica,
	m *message.Message,
	received stall.Moment,
) *message.Message {
	_, err := g.freshDirectory(ctx)
	if err == nil {
		err = r.CatchUp(ctx)
	}
	if err != nil {
		return m.Answer(message.Unavailable, fmt.Sprintf("node %s does not have the current definition of the table yet; nothing was changed; try again", g.host.ID()))
	}

	if code, why := g.check(r, m); code != message.Done {
		return m.Answer(code, why)
	}
	return cmp.Or(g.host.RejectLate(m, received), m.Answer(message.Unavailable, refreshedText))
}

// check returns the refusal of a request, or Done.
func (g *Guard) check(r *owner.Replica, m *message.Message) (code message.Code, why string) {
	c := g.tables()
	if hasFence(m) && m.Fence() != c.Fence() { // FENCE1
		return message.Stale, "the heap has been restored or rolled back since the client read the directory; nothing was changed; try again, or connect again"
	}
	const replaced = "because the heap has been restored or rolled back; nothing was changed; try again, or connect again"

	// Check each key that m uses. A batch has thousands of keys of one table, so these three variables describe the table of the
	// previous key, and are computed again only when the table changes.
	var id []byte
	var t *message.Table // nil if the directory does not list it
	var surplus []int    // its slots that this company may have given away
	c.accesses(m, func(x access) bool {
		if !bytes.Equal(id, x.key[:message.TableID]) {
			id = x.key[:message.TableID]
			t = c.byID[string(id)]
			surplus = nil
			if t != nil && r.Generation > 0 {
				surplus = g.surplus(r, string(id), t)
			} else if t == nil && !reserved(string(id)) && !dropped(r, string(id)) { // FENCE2
				code, why = message.Missing, "the table no longer exists, "+replaced
			}
		}

		switch {
		case t == nil: // either refused above, or left to the company
		case int(x.kind) > len(t.Types): // FENCE2; x.kind is the version of the table's type with which a row is written
			code, why = message.Missing, fmt.Sprintf("table %s has no type version %d, %s", t.Name, x.kind, replaced)
		case len(surplus) > 0 && (x.touches(t, surplus) || delaysRepair(m, t, r.ID)): // FENCE3
			g.repair(r, string(id), t)
			code, why = message.Unavailable, fmt.Sprintf("company %s has been recovered or restored, and is checking which keys of %s have moved to other companies; nothing was changed; try again", r.ID, t.Name)
		}
		return code == message.Done
	})
	if code != message.Done && r.Withdrawal() != nil { // the checks may have seen nothing of its state, and it refuses m by itself
		return message.Done, ""
	}
	return code, why
}

// hasFence reports whether a request carries a fence. Only these operations can have one, and 0 means that the client has set
// none.
func hasFence(m *message.Message) bool {
	switch m.Op {
	case message.GET, message.SCAN, message.LOOK, message.REFRESH, message.PIN,
		message.CHANGE, message.PREPARE, message.BATCH, message.GATHER,
		message.READ, message.WRITE, message.CAS, message.ADD,
		message.FREE, message.DUMP, message.DROP, message.MALLOC, message.RESERVE:
		return m.Fence() != 0
	}
	return false
}

// reserved reports whether a table ID is valid although the directory never lists it. One such ID is that of the locks. The other
// is all zeros, which a retry uses to fetch its stored reply after its namespace was removed.
func reserved(id string) bool {
	return id == message.LockTable || id == "\x00\x00\x00\x00\x00\x00\x00\x00"
}

// dropped reports whether the company has marked a table as dropped. It then refuses changes by itself, and requests must still
// reach it, because it may have stored replies for retries.
func dropped(r *owner.Replica, id string) (is bool) {
	_ = service.View(r, func(c *company.Company) { _, is = c.Placement(id) }) // check ignores the result for a withdrawn replica
	return is
}

// doubts compares a table's placement record in a local replica with the directory. It returns the slots that the replica may have
// given away, and the number of those that it may lack. Neither exists if the table is dropped or has never moved.
func doubts(r *owner.Replica, id string, t *message.Table) (surplus []int, lacking int, err error) {
	var record *slots.Record
	gone := false
	err = service.View(r, func(c *company.Company) { record, gone = c.Placement(id) })
	if err != nil || gone || t.Moves == 0 {
		return nil, 0, err
	}
	surplus, lacking = slots.Doubts(record, t, r.ID)
	return surplus, lacking, nil
}
