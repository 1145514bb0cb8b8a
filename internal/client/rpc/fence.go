package rpc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"slices"

	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// This file decides whether a request still means the same after the heap has been restored.
//
// A client encodes keys and values with cached table definitions, and resolves names to addresses before it uses them. A restore
// replaces both. So such a request carries the fence of the directory that it was planned with: a number that each restore
// increases. After a later restore, a node refuses the request with Stale. The client then reads the directory, and sends the
// request again unless a check in this file fails.
//
// See also package fence, which is the node's part, and package multistep, for commands that must stop after a restore.

// fence protects the request against a restore of the heap, after which an address or a key in it may mean something else. Such a
// value can come from three places, and each has its own check:
//
//   - an earlier step of the caller's command, if the command has several (commandFence);
//   - a name that the command has looked up (checkNames);
//   - the table definitions in the directory r.planned, with which keys were encoded (checkTables).
//
// fence fails if the cached directory shows a restore that has invalidated one of them. Otherwise it writes the last known
// restore into the message, so that a node refuses the message if there has been a later one.
func (r *request) fence() error {
	d := r.client.Directory()
	commandErr := r.commandFence().Check(d)
	if d == r.planned || !needsFence(r.m, r.intent.lookups, r.intent.command) { // already checked, or unaffected by restores
		return commandErr
	}

	namesErr := checkNames(r.intent.lookups, d)
	tablesErr := checkTables(r.planned, r.client.key, d, r.m.Data)
	if err := cmp.Or(commandErr, namesErr, tablesErr); err != nil {
		return err
	}
	r.planned = d
	r.m.SetFence(d.Fence())
	return nil
}

// fenced ends a request for which fence has returned err. The caller gets the error as a refusal. multistep.ErrReplaced is the
// error that stops a longer command; the others concern the request's names and tables.
func (r *request) fenced(err error) result {
	// An outdated request gives back its sequence number (see Client.Do). After ErrReplaced it must not, because that error may be
	// due to a recovery, and a recovered company may still have a stored reply under that number.
	outdated := err != multistep.ErrReplaced
	if r.mayBeApplied() {
		err = multistep.Interrupted(err, multistep.OutcomeUnknown) // the text must not say that nothing was changed
	}
	return result{m: r.m.Fail(err), mayBeApplied: r.mayBeApplied(), outdated: outdated}
}

// NoteName records in ctx the fence under which a name has just been looked up. home is the company that confirmed the lookup, or
// nil if nothing was found.
func (cl *Client) NoteName(ctx context.Context, home *message.Company) {
	if home == nil {
		return
	}
	d := cl.Directory()
	fence := d.Fence()
	// Restored is the generation that the company got in its last restore, and home.Generation is the one at the lookup.
	if now := d.Company(home.ID); now != nil && now.Restored > home.Generation {
		fence-- // d is from after a restore that followed the lookup, so record the lookup as outdated
	}
	byname.From(ctx).NoteFence(fence)
}

// needsFence reports whether a restore can change the meaning of a request, which must then carry a fence. lookups has the names
// that the request's command has looked up, and command is set if that command has several steps. Both come from the request's
// context, and may be nil.
func needsFence(m *message.Message, lookups *byname.Lookups, command *multistep.Fence) bool {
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

// checkNames fails if one of the lookups was made before a restore that d knows of.
func checkNames(lookups *byname.Lookups, d *message.Directory) error {
	if fence := lookups.Fence(); fence != 0 && fence < d.Fence() {
		return message.Errorf(message.Unavailable, "the heap was restored after the request had looked up a name, so the address may belong to another allocation now; nothing was changed; try again")
	}
	return nil
}

// CheckTables fails with Missing if a request's data may contain a key of a table that a restore has removed, or has given other
// types. planned is the directory that the request was encoded with, or nil.
//
// It skips the tables whose definitions the idempotency key has pinned. The directory has checked those against restores, and a
// retry must reach its stored reply even if the table has been dropped since.
func (cl *Client) CheckTables(planned *message.Directory, data []byte) error {
	return checkTables(planned, cl.key, cl.Directory(), data)
}

// checkTables is CheckTables against the directory now. key may be nil.
func checkTables(planned *message.Directory, key *Key, now *message.Directory, data []byte) error {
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
