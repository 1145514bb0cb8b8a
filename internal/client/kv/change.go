package kv

import (
	"context"
	"math/rand/v2"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// conflictBackoff is the longest pause before a change is retried after it has met the lock of a prepared transaction.
const conflictBackoff = 10 * time.Millisecond

// Meets reports whether a key satisfies the condition of a change. A key that is Pending has been set by the caller's
// transaction, so it exists, but has no version that a condition could name.
func (k Value) Meets(ifVersion uint64) bool {
	switch ifVersion {
	case AnyVersion:
		return true
	case ExistingVersion:
		return k.Version != 0 || k.Pending
	}
	return k.Version == ifVersion && !k.Pending
}

var (
	// ErrConcurrentChange means that a compare-and-swap lost a race. The caller may read again and retry.
	ErrConcurrentChange = message.Errorf(message.Conflict, "another client modified the key after it was read; nothing was changed")
	// ErrAbsent means that the condition ExistingVersion does not hold.
	ErrAbsent = message.Errorf(message.Conflict, "the key does not exist, but the request requires it to; nothing was changed")
)

// A refused CHANGE reports the position of the check that failed, counting from 1. These are the positions in a change of one key.
const (
	markerCheckFailed    = 1 // the table is being dropped, or is read-only
	versionCheckFailed   = 2 // the key has another version
	existenceCheckFailed = 3 // the key does not exist
)

// SwapExisting changes a key if it exists and still has the version readVersion, which may be ExistingVersion. It fails with
// ErrConcurrentChange if the key has another version, and with ErrAbsent if it does not exist. Its results are those of
// ChangeKey.
//
// The error depends only on the position of the check that failed, and not on a new read. A retry under an idempotency key gets
// the stored refusal with the same position, and therefore takes the same path as the first attempt.
//
// So each position must mean the same, whatever readVersion an attempt has:
//
//	readVersion      check 1   check 2: ErrConcurrentChange   check 3: ErrAbsent
//	a version        marker    the key has that version       (none)
//	NoVersion        marker    the key is still absent        never holds
//	ExistingVersion  marker    marker again, as a filler      the key exists
func (st *Store) SwapExisting(
	ctx context.Context,
	c message.CompanyID,
	s *Schema,
	readVersion uint64,
	change message.Item,
) (version uint64, report []byte, err error) {
	marker := s.MarkerCheck()
	versionCheck := message.Item{Kind: message.CheckKey, Key: change.Key, Value: readVersion}
	items := []message.Item{marker, versionCheck}
	switch readVersion {
	case NoVersion:
		// The key was absent when it was read, so this request cannot succeed. It is sent all the same, because an earlier
		// attempt may have succeeded, and the company then returns the stored reply.
		items = append(items, message.Item{Kind: message.CheckKey, Key: change.Key, Value: ImpossibleVersion})
	case ExistingVersion:
		// versionCheck tests existence here, so it must come third.
		items = []message.Item{marker, marker, versionCheck}
	}

	a, failed, err := st.ChangeChecked(ctx, c, s, append(items, change))
	switch {
	case err == nil:
		return a.ChangeReply().Version, a.Data, nil
	case failed == versionCheckFailed:
		return 0, nil, ErrConcurrentChange
	case failed == existenceCheckFailed:
		return 0, nil, ErrAbsent
	}
	return 0, nil, st.ExplainOutOfMemory(s, err, a, change.Key)
}

// ChangeKey applies one change to a key that meets the condition ifVersion. It returns the new version, and the company's report if
// the change is a document edit. With Conflict it returns the version that it found.
func (st *Store) ChangeKey(
	ctx context.Context,
	c message.CompanyID,
	s *Schema,
	ifVersion uint64,
	change message.Item,
) (version uint64, report []byte, err error) {
	if ifVersion == ExistingVersion {
		return st.SwapExisting(ctx, c, s, ExistingVersion, change)
	}

	// The request has up to two checks, and then the change.
	items := make([]message.Item, 0, 3)
	items = append(items, s.MarkerCheck())
	if ifVersion != AnyVersion {
		items = append(items, message.Item{Kind: message.CheckKey, Key: change.Key, Value: ifVersion})
	}
	items = append(items, change)
	if st.MayRepeat(ctx) { // an earlier attempt under the same idempotency key may have applied the change
		return st.changeKeyIdempotent(ctx, c, s, ifVersion, items)
	}

	ctx, cancel := wait.Step(ctx)
	defer cancel()
	for {
		a, err := st.ChangeKeys(ctx, c, items...)
		if err == nil {
			return a.ChangeReply().Version, a.Data, nil
		}
		if message.CodeOf(err) != message.Conflict {
			return 0, nil, st.ExplainOutOfMemory(s, err, a, change.Key)
		}

		// The refusal names no version, so read the checked keys to find out which one differs.
		c = a.Company // ChangeKeys may have followed a redirect
		checks := items[:len(items)-1]
		for _, check := range checks {
			k, readErr := st.ReadKey(ctx, c, check.Key)
			switch {
			case readErr != nil:
				return 0, nil, readErr
			case k.Version == check.Value:
				continue
			case string(check.Key) == string(change.Key):
				return k.Version, nil, VersionConflict(k, ifVersion)
			case k.Kind == markerReadOnly: // from here on, k is the marker
				return 0, nil, s.readOnlyError()
			default:
				return 0, nil, s.DroppedError()
			}
		}

		// All checks hold, so a prepared transaction locks the key. It will end soon.
		if !wait.Sleep(ctx, rand.N(conflictBackoff)) {
			return 0, nil, err
		}
	}
}

// ExplainOutOfMemory rewords a refusal for lack of space, because a change cannot choose another company. Other errors pass
// unchanged.
func (st *Store) ExplainOutOfMemory(s *Schema, err error, a *message.Message, key []byte) error {
	if message.CodeOf(err) != message.OutOfMemory || a == nil {
		return err
	}
	if a.Final != message.NoNode { // in this refusal, Final names a node whose disk is full, which err already explains
		return err
	}
	return message.Errorf(message.OutOfMemory,
		"%s is stored in company %s, which has only %s free; nothing was changed; free some space in company %s (`companies` shows its usage), or add nodes, and keys will move to them",
		s.DescribeKey(key), a.Company, message.SizeText(a.AllocReply().Largest), a.Company)
}

// VersionConflict returns the error for a key that does not meet the condition ifVersion.
func VersionConflict(k Value, ifVersion uint64) error {
	switch {
	case ifVersion == ExistingVersion:
		return ErrAbsent
	case k.Pending:
		return message.Errorf(message.Conflict, "the key already exists: this transaction has set it, and the commit will give it a version; nothing was changed")
	case k.Version == NoVersion:
		return message.Errorf(message.Conflict, "expected version %s, but the key does not exist; nothing was changed", message.IndexText(ifVersion))
	case ifVersion == NoVersion:
		return message.Errorf(message.Conflict, "the key already exists, at version %s; nothing was changed", message.IndexText(k.Version))
	}
	return message.Errorf(message.Conflict, "the key is at version %s, not %s; nothing was changed", message.IndexText(k.Version), message.IndexText(ifVersion))
}
