package basis

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"dmalloc/message"
)

// MaxText limits the text of a basis. It travels in HTTP headers, which proxies limit to as little as 4 KiB in total.
const MaxText = 2048

// renewalGrowth is the most by which Renew lengthens a text.
const renewalGrowth = 16

// Basis is the state of the directory on which a request with an idempotency key depends. Senders keep its text across upgrades,
// so the JSON names must not change.
type Basis struct {
	Generations uint64  `json:"generations"` // of the directory; every restore and recovery raises it
	Fence       uint64  `json:"fence"`       // of the directory; only a restore raises it
	Tables      []table `json:"tables,omitempty"`
}

// table is the part of a message.Table that a change of one key needs.
type table struct {
	Name      string `json:"name"`
	ID        string `json:"id"`
	Key       string `json:"key"`
	Companies int    `json:"companies"`
	Slots     []byte `json:"slots,omitempty"`
	TypeCount int    `json:"types"`
	Type      string `json:"type"` // the newest, with which values are written
}

// Issue returns the text of the basis of a request that uses these tables, or "" if it cannot have one. It omits the tables that
// a basis cannot describe, whose lookups the directory then stores as usual.
func Issue(d *message.Directory, tables []string) string {
	b := Basis{Generations: d.Generations(), Fence: d.Fence()}
	for _, name := range tables {
		t := d.Table(name)
		if t == nil || !isPlain(t) {
			continue
		}
		b.Tables = append(b.Tables, table{
			Name:      t.Name,
			ID:        t.ID,
			Key:       t.Key,
			Companies: t.Companies,
			Slots:     t.Slots,
			TypeCount: len(t.Types),
			Type:      string(t.Types[len(t.Types)-1]),
		})
	}

	text := b.text()
	if len(text) > MaxText-renewalGrowth {
		return ""
	}
	return text
}

// Renew returns the text of b with the generations of d. A request sends the same messages with either text (BASIS4). ok is false
// unless recoveries, and no restore, separate b from d.
func (b *Basis) Renew(d *message.Directory) (text string, ok bool) {
	renewed := *b
	renewed.Generations = d.Generations()
	return renewed.text(), b.Fence == d.Fence() && b.Generations < d.Generations()
}

func (b *Basis) text() string { return base64.RawURLEncoding.EncodeToString(message.JSON(b)) }

// isPlain reports whether t is neither a namespace nor content-addressed. A change in one of those may take steps that a basis does
// not cover.
func isPlain(t *message.Table) bool { return t.Pager == nil && t.Key != "content" }

// Parse decodes a result of Issue. It returns nil for any text that is malformed.
func Parse(text string) *Basis {
	if len(text) > MaxText {
		return nil
	}
	data, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return nil
	}

	b := new(Basis)
	if json.Unmarshal(data, b) != nil || slices.ContainsFunc(b.Tables, table.malformed) {
		return nil
	}
	return b
}

// malformed reports whether no directory can have listed x.
func (x table) malformed() bool {
	id, err := hex.DecodeString(x.ID)
	validID := err == nil && len(id) == message.TableID && string(id) != message.LockTable && strings.Trim(x.ID, "0") != ""
	validTypes := 1 <= x.TypeCount && x.TypeCount <= message.MaxTableTypes
	t := message.Table{Key: x.Key, Companies: x.Companies}
	validSlots := x.Slots == nil || len(x.Slots) == t.SlotCount()
	validLayout := validSlots && x.Companies >= 2 && isPlain(&t)
	return !validID || !validTypes || !validLayout
}

// Current reports whether a new request would mean the same with b as with a basis that is issued from d. The slot maps may
// differ, because they only decide which company is asked first.
func (b *Basis) Current(d *message.Directory) bool {
	changed := func(x table) bool {
		t := d.Table(x.Name)
		return t == nil || t.ID != x.ID || len(t.Types) != x.TypeCount
	}
	return b.Generations == d.Generations() && !slices.ContainsFunc(b.Tables, changed)
}

// Resolve returns the definitions of the tables as they were when b was issued. ok is false if d cannot descend from that state,
// which normally means that a restore or a recovery has followed it.
//
// A table that d does not list counts as dropped. So unless b is Current in d, d must come from a linearizable read.
func (b *Basis) Resolve(d *message.Directory) (tables []message.Table, ok bool) {
	if b.Generations != d.Generations() { // BASIS2
		return nil, false
	}

	for _, x := range b.Tables {
		var t message.Table
		listed := slices.IndexFunc(d.Tables, func(t message.Table) bool { return strings.EqualFold(t.ID, x.ID) })
		if listed >= 0 {
			t, ok = x.rewind(d.Tables[listed])
		} else {
			t, ok = x.dropped(len(d.Companies))
		}
		if !ok {
			return nil, false
		}
		tables = append(tables, t)
	}
	return tables, true
}

// rewind returns the existing table t with the types and the slot map of x, if t can have had those (BASIS3).
func (x table) rewind(t message.Table) (_ message.Table, ok bool) {
	sameLayout := isPlain(&t) && t.Key == x.Key && t.Companies == x.Companies
	sameTable := t.Name == x.Name && t.ID == x.ID && sameLayout
	hadType := x.TypeCount <= len(t.Types) && string(t.Types[x.TypeCount-1]) == x.Type
	// A company notices a wrong slot map only if requests state the key's base company, which they do once Moves is positive.
	hadSlots := x.Slots == nil || (t.Moves > 0 && x.within(t.Reach()))
	if !sameTable || !hadType || !hadSlots {
		return t, false
	}

	t.Types = t.Types[:x.TypeCount]
	t.Slots = x.Slots
	return t, true
}

// dropped returns a definition that leads a retry to the company that has its stored reply. It cannot change anything, because
// the companies refuse new changes of a dropped table.
func (x table) dropped(companies int) (_ message.Table, ok bool) {
	t := message.Table{
		Name:      x.Name,
		ID:        x.ID,
		Key:       x.Key,
		Companies: x.Companies,
		Slots:     x.Slots,
		Types:     slices.Repeat([]json.RawMessage{json.RawMessage(x.Type)}, x.TypeCount), // only the newest is used
	}
	return t, x.within(companies)
}

// within reports whether x puts all keys into the companies from 1 to reach-1.
func (x table) within(reach int) bool {
	outside := func(company byte) bool { return company == 0 || int(company) >= reach }
	return x.Companies <= reach && !slices.ContainsFunc(x.Slots, outside)
}

// Attempt is what an attempt at a request knows from its basis.
type Attempt struct {
	Tables []message.Table // from Resolve
	Retry  bool            // the sender has made an earlier attempt
}

// Table returns the definition of a table, or nil if the basis lacks it. a may be nil.
func (a *Attempt) Table(name string) *message.Table {
	if a == nil {
		return nil
	}
	for i := range a.Tables {
		if a.Tables[i].Name == name {
			return &a.Tables[i]
		}
	}
	return nil
}

type key struct{}

// With returns the context for an attempt at a request that has a basis. ctx must be fenced against restores (package multistep).
func With(ctx context.Context, a *Attempt) context.Context { return context.WithValue(ctx, key{}, a) }

// From returns the attempt of ctx, or nil if its request has no basis.
func From(ctx context.Context) *Attempt {
	a, _ := ctx.Value(key{}).(*Attempt)
	return a
}
