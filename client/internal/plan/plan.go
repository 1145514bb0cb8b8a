package plan

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"slices"

	"dmalloc/client/internal/idempotency"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// NoteName records a lookup that home has confirmed. d is the client's directory afterwards, and home is nil if nothing was found.
func NoteName(ctx context.Context, d *message.Directory, home *message.Company) {
	if home == nil {
		return
	}
	fence := d.Fence()
	if now := d.Company(home.ID); now != nil && now.Restored > home.Generation {
		fence-- // a restore has already followed
	}
	byname.From(ctx).NoteFence(fence)
}

// Fenced reports whether a restore can change the meaning of a request.
func Fenced(ctx context.Context, m *message.Message) bool {
	switch m.Op {
	case message.GET, message.SCAN, message.LOOK, message.REFRESH, message.PIN, message.CHANGE, message.PREPARE, message.BATCH, message.GATHER:
		return len(m.Data) > 0
	case message.READ, message.WRITE, message.CAS, message.ADD, message.FREE, message.DUMP, message.DROP:
		return byname.From(ctx).Fence() != 0 || multistep.From(ctx) != nil
	case message.MALLOC, message.RESERVE:
		return multistep.From(ctx) != nil
	}
	return false
}

// CheckNames fails if a name was looked up with ctx before a restore that d knows of.
func CheckNames(ctx context.Context, d *message.Directory) error {
	if fence := byname.From(ctx).Fence(); fence != 0 && fence < d.Fence() {
		return message.Errorf(message.Unavailable, "the heap was restored after the request had looked up a name, so the address may belong to another allocation now; nothing was changed; try again")
	}
	return nil
}

// CheckTables fails with Missing if data may have a key of a table that a restore has removed, or has given other types, between the
// directories planned and now. planned and key may be nil. It skips the tables that key has pinned: the directory has checked those
// against restores, and a retry must reach its stored reply even if the table has been dropped since.
func CheckTables(planned *message.Directory, key *idempotency.Key, now *message.Directory, data []byte) error {
	if planned == nil || planned.Fence() == now.Fence() && planned.Epoch <= now.Epoch { // a rollback lowers the epoch
		return nil
	}
	for i := range planned.Tables {
		t := &planned.Tables[i]
		if key != nil {
			if _, pinned := key.Tables.Load(t.Name); pinned {
				continue
			}
		}
		if id, err := hex.DecodeString(t.ID); err == nil && !extends(now.Table(t.Name), t) && bytes.Contains(data, id) {
			return message.Errorf(message.Missing, "a restore has replaced table %s since the request was prepared; nothing was changed; try again", t.Name)
		}
	}
	return nil
}

// extends reports whether t, which may be nil, is the table old with the same or more types.
func extends(t, old *message.Table) bool {
	return t != nil && t.ID == old.ID && len(t.Types) >= len(old.Types) &&
		slices.EqualFunc(t.Types[:len(old.Types)], old.Types, func(a, b json.RawMessage) bool { return bytes.Equal(a, b) })
}
