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

// NoteName records in ctx the fence under which a name was looked up. home is the company that confirmed the lookup, or nil if
// nothing was found. d is the client's directory after the lookup.
func NoteName(ctx context.Context, d *message.Directory, home *message.Company) {
	if home == nil {
		return
	}
	fence := d.Fence()
	// Restored is the generation that the company got in its last restore, and home.Generation is the one at the lookup.
	if now := d.Company(home.ID); now != nil && now.Restored > home.Generation {
		fence-- // d is from after a restore that followed the lookup, so record the lookup as outdated
	}
	byname.From(ctx).NoteFence(fence)
}

// Fenced reports whether a restore can change the meaning of a request, which must then carry a fence. lookups has the names
// that the request's command has looked up, and command is set if that command has several steps. Both come from the request's
// context, and may be nil.
func Fenced(m *message.Message, lookups *byname.Lookups, command *multistep.Fence) bool {
	switch m.Op {
	case message.GET, message.SCAN, message.LOOK, message.REFRESH, message.PIN,
		message.CHANGE, message.PREPARE, message.BATCH, message.GATHER:
		return len(m.Data) > 0 // the data may have keys, which were encoded with cached table definitions
	case message.READ, message.WRITE, message.CAS, message.ADD, message.FREE, message.DUMP, message.DROP:
		return lookups.Fence() != 0 || command != nil // the address may come from a name (0 means none was looked up) or an earlier step
	case message.MALLOC, message.RESERVE: // these use no address or key, but a command must not continue after a restore
		return command != nil
	}
	return false
}

// CheckNames fails if one of the lookups was made before a restore that d knows of.
func CheckNames(lookups *byname.Lookups, d *message.Directory) error {
	if fence := lookups.Fence(); fence != 0 && fence < d.Fence() {
		return message.Errorf(message.Unavailable, "the heap was restored after the request had looked up a name, so the address may belong to another allocation now; nothing was changed; try again")
	}
	return nil
}

// CheckTables fails with Missing if a request's data may contain a key of a table that a restore has removed, or has given other
// types. planned is the directory that the request was encoded with, and now is the current one. planned and key may be nil.
//
// It skips the tables whose definitions the idempotency key has pinned. The directory has checked those against restores, and a
// retry must reach its stored reply even if the table has been dropped since.
func CheckTables(planned *message.Directory, key *idempotency.Key, now *message.Directory, data []byte) error {
	if planned == nil {
		return nil
	}
	if planned.Fence() == now.Fence() && planned.Epoch <= now.Epoch { // no restore, and no rollback, which lowers the epoch
		return nil
	}

	for i := range planned.Tables {
		t := &planned.Tables[i]
		if key != nil {
			if _, pinned := key.Tables.Load(t.Name); pinned {
				continue
			}
		}
		id, err := hex.DecodeString(t.ID)
		if err != nil || extends(now.Table(t.Name), t) {
			continue
		}
		if bytes.Contains(data, id) { // every stored key begins with its table's ID, so the data need not be parsed
			return message.Errorf(message.Missing, "a restore has replaced table %s since the request was prepared; nothing was changed; try again", t.Name)
		}
	}
	return nil
}

// extends reports whether t, which may be nil, is the table old with the same or more types.
func extends(t, old *message.Table) bool {
	if t == nil || t.ID != old.ID || len(t.Types) < len(old.Types) {
		return false
	}
	sameType := func(a, b json.RawMessage) bool { return bytes.Equal(a, b) }
	return slices.EqualFunc(t.Types[:len(old.Types)], old.Types, sameType)
}
