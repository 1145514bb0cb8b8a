package directory

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"dmalloc/internal/core/cluster/packing"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables"
	"dmalloc/message"
)

const (
	tableIDSize = 8
	// narrowTableText is message.MaxTableText without rules.wideTables.
	narrowTableText = 2048
)

func maxTableText(d *message.Directory) int {
	if !rulesFor(d).wideTables {
		return narrowTableText
	}
	return message.MaxTableText
}

// addTable applies TABLEADD, which creates a table, or gives an existing one a newer value type (DIRECTORY15). In the request,
// Key is the kind of the keys, and Types has the one type of the values. A stored table lists every type that it has had, the
// newest last.
func addTable(d *message.Directory, data []byte) company.Result {
	var req message.Table
	if err := json.Unmarshal(data, &req); err != nil || len(req.Types) != 1 {
		return refuse(message.InvalidArgument, "the description of a table is not JSON, or does not have one type")
	}
	feature := "tables"
	if req.Pager != nil {
		feature = "documents"
	}
	if !rulesFor(d).tables {
		return lacks(d, feature)
	}
	if !message.IsName(req.Name) {
		return refuse(message.InvalidArgument, "%s cannot be the name of a table: use up to %d letters a to z, digits, - and _, and begin with a letter", message.Quote(req.Name), message.MaxNameLen)
	}

	// Parse the kind of the keys and the type, and store both in their normal form, so that they can be compared as text.
	kind, err := tables.ParseKey(req.Key)
	if err != nil {
		return refuse(message.CodeOf(err), "%s", err.Error())
	}
	t, err := tables.ParseType(req.Types[0])
	if err != nil {
		return refuse(message.CodeOf(err), "%s", err.Error())
	}
	req.Key = kind.String()
	req.Types = []json.RawMessage{t.JSON()}

	document := t.IsDocument()
	if (document && req.Key != "text") || (!document && req.Pager != nil) {
		return refuse(message.InvalidArgument, "documents have keys of the kind text, and only they have a pager; ns add %s makes a namespace for them", req.Name)
	}
	if why := normalizePager(req.Pager, pagerKinds(d)); why.Code != message.Done {
		return why
	}
	// A value may refer to the rows of a table by their keys. That table must be content-addressed.
	for _, to := range t.Refs() {
		keyedByContent := kind.Content // if the type refers to its own table
		if to != req.Name {
			target := d.Table(to)
			keyedByContent = target != nil && target.Key == "content"
		}
		if !keyedByContent {
			return refuse(message.Missing, "there is no table %s with keys by content, which a ref leads to; make it first", to)
		}
	}

	at, found := d.FindTable(req.Name)
	if found {
		return alterTable(d, &d.Tables[at], req, t)
	}
	return createTable(d, at, req, t)
}

// createTable inserts a new table with the value type t at position at of the sorted list.
func createTable(d *message.Directory, at int, req message.Table, t *tables.Type) company.Result {
	if id, err := hex.DecodeString(req.ID); err != nil || len(id) != tableIDSize {
		return refuse(message.InvalidArgument, "a table has an id of %d bytes, not %s", tableIDSize, message.Quote(req.ID))
	}
	// Locks are keys with a reserved table ID.
	if rulesFor(d).lockTable && strings.EqualFold(req.ID, hex.EncodeToString([]byte(message.LockTable))) {
		return refuse(message.InvalidArgument, "the table ID %s is reserved for locks; choose another ID", req.ID)
	}
	if len(d.Tables) >= message.MaxTables {
		return refuse(message.OutOfMemory, "the cluster has %d tables, as many as it can; remove one with kv drop TABLE", len(d.Tables))
	}
	if len(req.Types[0]) > maxTableText(d) {
		return refuse(message.InvalidArgument, "the type has %d bytes, and at most %d are possible", len(req.Types[0]), maxTableText(d))
	}

	if t.IsDocument() && req.Pager == nil {
		req.Pager = &message.Pager{Kind: message.PagerKinds()[0]} // the default kind
	}

	// Choose the companies that the table starts in. The field Companies changes its meaning here. In the request, it can only ask
	// for packing. In the stored table, it says that the keys start in the companies 1 to Companies-1. Normally those are all. A
	// packed table starts only in those that are in use, and a re-created namespace gets its original ones (DIRECTORY16).
	clearPlacement(&req) // a new table has not moved, whatever the request says
	grouping, pack := PackingOf(d, req)
	req.Companies = len(d.Companies)
	if pack {
		req.Companies = int(slices.Max(grouping.InUse(d))) + 1 // the highest ID in use, plus one for company 0
	}
	sameName := func(x message.Former) bool { return x.Name == req.Name }      // d.Former lists the dropped namespaces
	if i := slices.IndexFunc(d.Former, sameName); i >= 0 && req.Pager != nil { // only a namespace has a pager
		req.Companies = d.Former[i].Companies
	}
	d.Tables = slices.Insert(d.Tables, at, req)
	return company.Result{}
}

// PackingOf reports whether the request for a new table asks for packing that the cluster supports, and by which grouping. A packed
// table starts in fewer companies than the cluster has.
func PackingOf(d *message.Directory, req message.Table) (_ packing.Grouping, pack bool) {
	if req.Companies == message.PackTableByHosts && rulesFor(d).hostPacking {
		return packing.ByHosts, d.Settings.Packed
	}
	return packing.ByOwners, req.Companies == message.PackTable && d.Settings.Packed
}

// alterTable gives the existing table x the newer value type t, or another pager.
func alterTable(d *message.Directory, x *message.Table, req message.Table, t *tables.Type) company.Result {
	last := x.Types[len(x.Types)-1]
	if req.Key != x.Key {
		return refuse(message.Taken, "the table %s is there with keys of the kind %s, which cannot change; choose another name, or remove it with kv drop %s", x.Name, x.Key, x.Name)
	}
	if string(req.Types[0]) == string(last) { // a duplicate, or another pager
		if req.Pager != nil {
			x.Pager = req.Pager
		}
		return company.Result{}
	}

	old, err := tables.ParseType(last)
	if err == nil {
		err = t.Extends(old) // the new type must accept every value of the old one
	}
	if err != nil {
		return refuse(message.Taken, "the table %s is there with another type: %s", x.Name, err.Error())
	}

	size := len(req.Types[0])
	for _, b := range x.Types {
		size += len(b)
	}
	if len(x.Types) >= message.MaxTableTypes || size > maxTableText(d) {
		return refuse(message.OutOfMemory, "the table %s has had %d types, and there is room for %d, with %d bytes in all; make another table", x.Name, len(x.Types), message.MaxTableTypes, maxTableText(d))
	}
	x.Types = append(slices.Clone(x.Types), req.Types[0]) // older directory values share the array
	return company.Result{}
}

// pagerKinds returns the kinds of pager in the cluster's format. A stored refusal lists them, so the list of a released format
// must not change.
func pagerKinds(d *message.Directory) []string {
	return slices.DeleteFunc(message.PagerKinds(), func(kind string) bool {
		return kind == message.PagerCustom && !rulesFor(d).customPagers
	})
}

// normalizePager validates a namespace's pager, and compacts its options so that equal options have equal text.
func normalizePager(p *message.Pager, kinds []string) company.Result {
	if p == nil {
		return company.Result{}
	}
	if !slices.Contains(kinds, p.Kind) {
		return refuse(message.InvalidArgument, "%s is no kind of pager; it is %s", message.Quote(p.Kind), strings.Join(kinds, ", "))
	}
	if len(p.Options) == 0 {
		return company.Result{}
	}
	var b bytes.Buffer
	if err := json.Compact(&b, p.Options); err != nil || b.Bytes()[0] != '{' || b.Len() > message.MaxOptions {
		return refuse(message.InvalidArgument, "the options of a pager are one JSON object with up to %d bytes, such as {\"of\":\"cluster\"}", message.MaxOptions)
	}
	p.Options = b.Bytes()
	return company.Result{}
}

// dropTable applies TABLEDROP. newest is at least every version of the table's keys. It becomes the cluster's version floor, so
// that a later table of the same name repeats none of those versions.
func dropTable(d *message.Directory, data []byte, newest uint64) company.Result {
	var req message.TableDrop
	if err := json.Unmarshal(data, &req); err != nil {
		return refuse(message.InvalidArgument, "the description of a table is not JSON")
	}
	at, found := d.FindTable(req.Name)
	if !found || d.Tables[at].ID != req.ID { // with another ID, it is a later table of the same name
		return refuse(message.Missing, "there is no table %s; kv tables lists them", message.Quote(req.Name))
	}
	// A table has a Span once a move of its keys has begun. The client must have seen all moves, or it has left keys behind.
	if t := &d.Tables[at]; t.Span != 0 && req.Moves != t.Moves { // DIRECTORY21
		return refuse(message.Stale, "keys of %s have moved to other companies; remove it again, with a current version of dmalloc", req.Name)
	}
	// Generations is the sum of the companies' generations as the client saw it. Old entries may have none.
	if rulesFor(d).dropGenerations && req.Generations != nil && *req.Generations != d.Generations() {
		return refuse(message.Stale, "a company was restored or recovered while %s was being dropped; try again", req.Name)
	}

	if rulesFor(d).dropVersionFloor {
		d.VersionFloor = max(d.VersionFloor, newest)
	}
	recordFormerNamespace(d, &d.Tables[at])
	d.Tables = slices.Delete(d.Tables, at, at+1)
	return company.Result{}
}

// recordFormerNamespace records the company count of a dropped table, if it is a namespace (DIRECTORY16). Only the last
// message.MaxTables such records are kept.
func recordFormerNamespace(d *message.Directory, t *message.Table) {
	if t.Pager == nil { // not a namespace
		return
	}
	d.Former = slices.DeleteFunc(d.Former, func(x message.Former) bool { return x.Name == t.Name })
	d.Former = append(d.Former, message.Former{Name: t.Name, Companies: t.Companies})
	d.Former = d.Former[max(0, len(d.Former)-message.MaxTables):]
}
