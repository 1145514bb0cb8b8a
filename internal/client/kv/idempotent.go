package kv

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"strings"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/basis"
	"dmalloc/message"
)

// This file has the changes that run under an idempotency key. A request consists of numbered messages, and a company stores its
// reply to each number. A retry that sends the same numbers to the same companies therefore gets the first attempt's replies, and
// changes nothing. Package idempotency states the rules in full.

// ImpossibleVersion is a version that no key has. A check for it always fails, so a request with that check succeeds only if the
// company answers it with the stored reply to an earlier attempt.
const ImpossibleVersion = math.MaxUint64 - 1

// pinnedSchema returns the table as it was at the request's first attempt. A table that is dropped and created again places its
// keys in other companies, which would not recognise a repetition. The definition comes from the request's basis if that has
// it, and otherwise from the directory.
func (st *Store) pinnedSchema(ctx context.Context, name string) (*Schema, error) {
	if d, ok := st.Key().Tables.Load(name); ok { // this process has already pinned the table
		return st.findSchema(d.(*message.Directory), name)
	}

	d := new(message.Directory) // has only this table, or none if it did not exist
	if t := basis.From(ctx).Table(name); t != nil {
		d.Tables = []message.Table{*t}
	} else if message.IsName(name) { // no table can have an invalid name
		// The directory records the table's present definition under the key, or returns the one that it has recorded before.
		a, err := idempotency.RecordTable(scope.Without(ctx), st.Client, name)
		if err == nil {
			err = a.Err()
		}
		if err == nil && len(a.Data) > 0 {
			d.Tables = make([]message.Table, 1)
			err = json.Unmarshal(a.Data, &d.Tables[0])
		}
		if err != nil {
			return nil, err
		}
	}

	st.Key().Tables.Store(name, d)
	return st.findSchema(d, name)
}

// markerError is a company's refusal to change a table that is being removed, or a namespace that is read-only. ChangeChecked
// returns it when the check of the marker has failed.
type markerError struct{ error }

func (r markerError) Unwrap() error { return r.error }

// droppingError is the failure of a keyed request's read in a table that is being removed. heapView.get returns it, so that
// withSchemaIdempotent looks for the reply to an earlier attempt.
type droppingError struct{ error }

func (e droppingError) Unwrap() error { return e.error }

// withSchemaIdempotent calls f with the schema of a table or a namespace, for a keyed request that does not pin the schema. A
// namespace needs no pin, because a document's first company follows from its name, and every attempt starts there.
//
// Each message that f sends uses up a request number, and a retry must use the same numbers. So f runs again only if it has sent
// nothing, or after a refusal that the company has stored and will repeat. Each round of the loop has three steps.
//
// First, it looks up the schema in d, and runs f with it. The first round uses the cached directory, and later ones a current
// one.
//
// Second, it handles a namespace that is gone. For example, a put succeeds, its reply is lost, and another client removes the
// namespace. The retry finds no schema, but must still report success. The former company has the stored reply, so f runs with a
// placeholder schema that leads there (droppedNamespace). This needs a current directory, and f must not have used up any request
// number in this round.
//
// Third, it decides whether to read the directory and start another round:
//
//	a marker has refused f's change                        yes, but only after the first such refusal
//	f has sent nothing, and the schema may be stale        yes, unless this call has already read the directory
//	anything else                                          no: return the result
func (st *Store) withSchemaIdempotent(ctx context.Context, name string, find schemaFinder, f func(s *Schema) error) error {
	d := st.Directory()
	fresh := false // d was read during this call
	markerRefusals := 0
	for {
		issued := st.RequestsIssued() // to see below whether f has sent anything
		s, err := find(d, name)
		if err == nil {
			err = f(s.withoutHints()) // without the slot map, each key goes to its base company first
		}

		// Second step. dropped is the placeholder schema, or nil unless the namespace was or is being removed.
		dropping := errors.As(err, new(droppingError))
		dropped := st.droppedNamespace(d, name, dropping)
		if fresh && dropped != nil && st.RequestsIssued() == issued {
			replayErr := f(dropped)
			// A Missing that does not come from the marker says no more than err does, so err stays then.
			if message.CodeOf(replayErr) != message.Missing || errors.As(replayErr, new(markerError)) {
				err = replayErr
			}
		}

		// Third step: return, unless one of the two reasons for another round applies.
		code := message.CodeOf(err)
		if errors.As(err, new(markerError)) {
			markerRefusals++
			if markerRefusals > 1 {
				return err
			}
		} else if fresh || st.RequestsIssued() != issued || !suggestsStaleSchema(code) {
			return err
		}

		d, err = st.Decided(ctx)
		if err != nil {
			return err
		}
		fresh = true
	}
}

// droppedNamespace returns a placeholder schema for a namespace that was or is being removed, or nil. The placeholder routes a
// retry to the company that has the reply to the first attempt. Its marker check always fails, so it cannot make a new change.
// dropping says that a read has found the namespace's marker, although d still lists the namespace.
func (st *Store) droppedNamespace(d *message.Directory, name string, dropping bool) *Schema {
	former := d.Former // the namespaces that have been removed
	if t := d.Table(name); t != nil && t.Pager != nil && dropping {
		former = []message.Former{{Name: name, Companies: t.Companies}}
	} else if t != nil { // the name is still in use
		return nil
	}

	for _, x := range former {
		if x.Name != name {
			continue
		}
		t := message.Table{
			Name:      name,
			ID:        strings.Repeat("0", 16), // a namespace routes by the document's name, so any ID will do
			Key:       "text",
			Companies: x.Companies,
			Types:     []json.RawMessage{json.RawMessage(`"` + message.TypeDocument + `"`)},
			Pager:     &message.Pager{Kind: message.PagerKinds()[0]},
		}
		s, err := st.findSchema(&message.Directory{Tables: []message.Table{t}}, name)
		if err == nil {
			placeholder := *s
			placeholder.markerVersion = ImpossibleVersion
			return &placeholder
		}
	}
	return nil
}

// ChangeChecked sends a CHANGE whose first item checks the table's marker, and waits for transactions that lock its keys. If
// another check does not hold, failed is its position, counting from 1. Otherwise failed is 0.
func (st *Store) ChangeChecked(
	ctx context.Context,
	c message.CompanyID,
	s *Schema,
	items []message.Item,
) (a *message.Message, failed uint64, err error) {
	a, failed, err = st.changeUnblocked(ctx, c, items)
	if failed != markerCheckFailed {
		return a, failed, err
	}

	// The marker check has failed. Read the marker to learn why.
	marker, readErr := st.ReadKey(ctx, a.Company, s.MarkerKey())
	if readErr == nil && marker.Version != 0 && marker.Kind == markerReadOnly {
		return a, 0, markerError{s.readOnlyError()}
	}
	return a, 0, markerError{s.DroppedError()}
}

// changeUnblocked sends a CHANGE, and sends it again after each prepared transaction that locks its keys has ended. If a check
// does not hold, failed is its position, counting from 1.
func (st *Store) changeUnblocked(
	ctx context.Context,
	c message.CompanyID,
	items []message.Item,
) (a *message.Message, failed uint64, err error) {
	for {
		a, err = st.ChangeKeys(ctx, c, items...)
		if a != nil {
			c = a.Company // ChangeKeys may have followed a redirect
		}
		if message.CodeOf(err) != message.Conflict {
			return a, 0, err
		}
		if a.Txn.IsZero() { // no transaction is in the way, so a check has failed
			return a, a.CheckFailure().Check, err
		}
		if !commit.Await(ctx, st.Client, c, a.Txn) {
			return a, 0, commit.StillBlocked(err)
		}
	}
}

// changeKeyIdempotent is ChangeKey for a keyed request. items has the checks, followed by the change of the key.
func (st *Store) changeKeyIdempotent(
	ctx context.Context,
	c message.CompanyID,
	s *Schema,
	ifVersion uint64,
	items []message.Item,
) (version uint64, report []byte, err error) {
	key := items[len(items)-1].Key
	a, failed, err := st.ChangeChecked(ctx, c, s, items)
	switch {
	case err == nil:
		return a.ChangeReply().Version, a.Data, nil
	case failed == 0: // an error other than a failed version check
		return 0, nil, st.ExplainOutOfMemory(s, err, a, key)
	}

	// The version check has failed. Read the key, to tell the caller which version it has.
	k, err := st.ReadKey(ctx, c, key)
	switch {
	case err != nil:
		return 0, nil, err
	case k.Version == ifVersion: // the condition holds now, so the refusal is from an earlier state
		return k.Version, nil, errFirstAttemptConflict
	}
	return k.Version, nil, VersionConflict(k, ifVersion)
}

var errFirstAttemptConflict = message.Errorf(message.Conflict, "the key did not have the expected version when this request was first received; nothing was changed; to try again, use a new idempotency key")

// RemoveIdempotent removes a key for a keyed request, if it has the version ifVersion. It returns what it last read of the key. If
// the key did not exist, it returns the error absent.
//
// It sends a CHANGE even if the key is absent or has the wrong version, because only the company knows whether an earlier attempt
// has succeeded. The checks are those of SwapExisting: the marker, the version, and for an absent key a third that always fails.
func (st *Store) RemoveIdempotent(
	ctx context.Context,
	s *Schema,
	stored []byte,
	ifVersion uint64,
	absent error,
) (Value, error) {
	c := s.CompanyOf(stored)
	for {
		k, err := st.ReadKey(ctx, c, stored)
		if err != nil {
			return k, err
		}

		items := []message.Item{s.MarkerCheck(), {Kind: message.CheckKey, Key: stored, Value: k.Version}}
		switch {
		case k.Version == 0:
			// The first attempt may have removed the key. If not, this third check fails, and the company stores that refusal.
			items = append(items, message.Item{Kind: message.CheckKey, Key: stored, Value: ImpossibleVersion})
		case ifVersion != AnyVersion:
			items[1].Value = ifVersion // check the caller's version instead of the one that was read
		}

		items = append(items, message.Item{Kind: message.DropKey, Key: stored})

		_, failed, err := st.ChangeChecked(ctx, c, s, items)
		switch {
		case failed == 0: // success, or an error other than a failed check
			return k, err
		case failed == existenceCheckFailed:
			return k, absent
		case ifVersion == k.Version: // the condition held at the read, so the refusal may be that of an earlier attempt
			return k, errFirstAttemptConflict
		case ifVersion != AnyVersion:
			return k, VersionConflict(k, ifVersion)
		}
		// The key has changed since it was read, and any version will do: try again.
	}
}

// MayRepeat reports whether an earlier attempt may already have applied the request. Its condition must then be evaluated by the
// company, which remembers its first reply, and not by the client.
func (st *Store) MayRepeat(ctx context.Context) bool { return st.Repeatable() && !st.InTx(ctx) }
