package kv

import (
	"cmp"
	"context"
	"encoding/hex"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/replybudget"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file finds a key whose slot has moved. A schema says only which company to ask first. A company that does not own the key
// redirects the request (the status Elsewhere), and the client follows. The client does not remember where a redirect led: a
// retry under an idempotency key has to start where the first attempt did, and then gets the same redirects from the companies'
// stored replies. docs/design/slots.md has the design.
//
// Each item tells the company, in Item.Route, what the client has assumed. The field has two meanings, and is 0 in both while
// the table is as it was created:
//
//	item for            Route                                             set by    after Elsewhere
//	one key             the key's base company, if another one is asked   RouteOf   follow, and Regroup for several keys
//	a range or marker   the reach: how many companies the client covers   Coverage  Covering repeats with all companies
//
// A key's base company is the one that had its slot when the table was created. Computing it takes the table's layout, which
// maps a key to its slot and its base company, and never changes. The type routes remembers the layouts of the tables that have
// moved.

const (
	// refreshInterval is the least time between two reads of the directory that redirects cause.
	refreshInterval = 250 * time.Millisecond
	// loopBackoff is the pause of a request that has been redirected in a circle.
	loopBackoff = 20 * time.Millisecond
)

// routes is what a client and the clients derived from it know about the tables whose slots have moved.
type routes struct {
	layouts atomic.Pointer[map[string]slots.Layout] // by table ID; replaced, never changed

	mu        sync.Mutex                // serializes the writers of layouts
	repairing sync.Mutex                // held by the one request that repairs a table
	refreshed atomic.Pointer[time.Time] // when a redirect last caused a read of the directory
}

// layout returns the layout of a stored key's table, if that table is known to have moved.
func (r *routes) layout(key []byte) (l slots.Layout, known bool) {
	if !slots.Placed(key) { // a key that is in no slot, such as a marker, exists in each company and never moves
		return l, false
	}
	if all := r.layouts.Load(); all != nil {
		l, known = (*all)[string(key[:message.TableID])] // message.TableID is the length of the table ID that begins a stored key
	}
	return l, known
}

// noteMoved remembers that some keys of a table have moved. prefix is the table's ID. The client keeps that knowledge even if a
// restore takes the table back to before its first move, because requests that were routed by the newer slot map may still be
// running.
func (st *Store) noteMoved(prefix string, t *message.Table) {
	r := st.routes
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[string]slots.Layout{}
	if old := r.layouts.Load(); old != nil {
		if _, known := (*old)[prefix]; known {
			return
		}
		all = maps.Clone(*old)
	}

	if len(all) >= 2*message.MaxTables { // at least half of the entries belong to dropped tables, so remove those
		d := st.Directory()
		maps.DeleteFunc(all, func(prefix string, _ slots.Layout) bool { return tableOf(d, []byte(prefix)) == nil })
	}
	all[prefix] = slots.LayoutOf(t)
	r.layouts.Store(&all)
}

// tableOf returns the table of a stored key, or nil.
func tableOf(d *message.Directory, key []byte) *message.Table {
	id := hex.EncodeToString(key[:message.TableID])
	if i := slices.IndexFunc(d.Tables, func(t message.Table) bool { return t.ID == id }); i >= 0 {
		return &d.Tables[i]
	}
	return nil
}

// RouteOf returns the Item.Route of a request for one key to company c: the key's base company, which had its slot when the
// table was created. It is 0 if that is c itself, as it is for all keys of a table that has never moved.
func (st *Store) RouteOf(c message.CompanyID, key []byte) uint8 {
	if l, moved := st.routes.layout(key); moved {
		if base := l.Base(key); base != c {
			return uint8(base)
		}
	}
	return 0
}

// AppendRouted encodes an item of a request to company c. It sets the Route of an item for one key. A range has its own Route,
// which is the table's reach (see Coverage).
func (st *Store) AppendRouted(b []byte, c message.CompanyID, x *message.Item) []byte {
	if route := st.RouteOf(c, x.Key); route != 0 && !x.IsRange() {
		routed := *x
		routed.Route = route
		return message.AppendItem(b, &routed)
	}
	return message.AppendItem(b, x)
}

// Trail is the redirects that one request has followed. The zero value is a request that has followed none.
type Trail struct{ left map[departure]bool } // the set of redirects so far; a repeated one shows a circle

// departure says that a company has redirected a key.
type departure struct {
	company message.CompanyID
	key     string
}

// follow prepares the next attempt of a request after the company from has redirected one of its keys. It records the redirect
// in t.
//
// Redirects lead in a circle only if the key is moving back, or if a recovery has rolled back its arrival in a company. The
// client then tries to repair the table's placement, which fails if its role does not permit that.
func (st *Store) follow(ctx context.Context, t *Trail, from message.CompanyID, key []byte) error {
	ctx = scope.Without(ctx) // the requests below are not part of the caller's transaction or snapshot
	st.refreshSoon(ctx)
	table := tableOf(st.Directory(), key)
	if table != nil {
		st.noteMoved(string(key[:message.TableID]), table)
	}

	step := departure{company: from, key: string(key)}
	if !t.left[step] {
		if t.left == nil {
			t.left = map[departure]bool{}
		}
		t.left[step] = true
		return nil
	}

	// The same company has redirected this key before, so the redirects form a circle. Start a new trail, repair the placement
	// unless another request is doing that, and pause.
	clear(t.left)
	if table != nil && st.routes != nil && st.routes.repairing.TryLock() {
		_ = st.Unkeyed().mover(ctx, table).Repair() // if it fails, a node does it
		st.routes.repairing.Unlock()
	}

	if wait.Sleep(ctx, loopBackoff) {
		return nil
	}
	err := rpc.Expired(ctx, "looking for the company that stores a key", "nothing was changed")
	if st.Repeatable() { // an earlier attempt under the idempotency key may have made the change, so the outcome is unknown
		return commit.StillBlocked(err)
	}
	return err
}

// refreshSoon reads the directory for a newer slot map, unless it was read a moment ago.
func (st *Store) refreshSoon(ctx context.Context) {
	last := st.routes.refreshed.Load()
	now := time.Now()
	due := last == nil || now.Sub(*last) > refreshInterval
	if due && st.routes.refreshed.CompareAndSwap(last, &now) {
		st.Refresh(ctx)
	}
}

// DoKey sends m, a GET of key, to company c and follows redirects. The reply's Company is the one that answered.
func (st *Store) DoKey(ctx context.Context, c message.CompanyID, key []byte, m *message.Message) (*message.Message, error) {
	var trail Trail
	for {
		m.Value = uint64(st.RouteOf(c, key)) // a GET has no items, so it has the route in Value
		a, err := replybudget.Do(ctx, st, c, m)
		if err != nil {
			return nil, err
		}
		a.Company = c
		if !slots.IsRedirect(a) {
			return a, nil
		}

		if err := st.follow(ctx, &trail, c, key); err != nil {
			return nil, err
		}
		c = message.CompanyID(a.Value) // the company that the redirect names
	}
}

// Part is the items that one company gets.
type Part struct {
	Company message.CompanyID
	Items   []message.Item
}

// newOwners returns the company to ask for each key that the redirect a names. items are those of the request.
func newOwners(a *message.Message, items []message.Item) map[string]message.CompanyID {
	owners := map[string]message.CompanyID{}
	for i, c := range slots.Targets(a, len(items)) {
		if c != 0 { // 0 means that the item can stay
			owners[string(items[i].Key)] = c
		}
	}
	return owners
}

// Regroup divides the items of a request that was refused with Elsewhere by the companies to ask next. The parts are in ascending
// order of company. Items keep their order, all items of a key stay together, and each part has the checks of the marker.
func Regroup(a *message.Message, items []message.Item) (parts []Part) {
	owners := newOwners(a, items)
	companyOf := func(x message.Item) message.CompanyID {
		if c, moved := owners[string(x.Key)]; moved {
			return c
		}
		return a.Company
	}

	// Only keys in a slot (slots.Placed) decide which companies get a part. The marker is in no slot, so every part keeps it.
	var companies []message.CompanyID
	for _, x := range items {
		if c := companyOf(x); slots.Placed(x.Key) && !slices.Contains(companies, c) {
			companies = append(companies, c)
		}
	}
	slices.Sort(companies)

	for _, c := range companies {
		belongsElsewhere := func(x message.Item) bool { return slots.Placed(x.Key) && companyOf(x) != c }
		own := slices.DeleteFunc(slices.Clone(items), belongsElsewhere)
		parts = append(parts, Part{Company: c, Items: own})
	}
	return parts
}

// Covering calls f, which reads or changes a table in all of s.CompanyIDs(). If a company refuses because the table has grown
// beyond those, Covering calls f again with a schema that has every company of the cluster.
func (st *Store) Covering(ctx context.Context, s *Schema, f func(s *Schema) error) error {
	for {
		err := f(s)
		if message.CodeOf(err) != message.Elsewhere || scope.Snapshot(ctx) != nil {
			return err
		}

		d, refreshErr := st.Decided(scope.Without(ctx))
		if refreshErr != nil || len(d.Companies) <= s.Reach() {
			return cmp.Or(refreshErr, err)
		}
		wider := *s
		wider.Span = len(d.Companies) // Reach is the larger of Span and Companies, so it now covers the whole cluster
		s = &wider
	}
}

// Coverage returns the Item.Route of a range check or a change of the marker that goes to all of s.CompanyIDs(). It tells a
// company how many companies the client is asking, so that it can refuse if those are too few. 0 stands for the table's original
// companies.
func (s *Schema) Coverage() uint8 {
	if s.Reach() == s.Companies { // Companies is the reach with which the table was created
		return 0
	}
	return uint8(s.Reach())
}

// withoutHints returns a schema that ignores the slot map. It routes each key to its base company, which never changes.
func (s *Schema) withoutHints() *Schema {
	if s.Slots == nil {
		return s
	}
	plain := *s
	plain.Slots = nil
	return &plain
}
