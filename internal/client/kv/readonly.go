package kv

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A namespace with the pager readonly refuses changes. Each of its companies has a marker that every change checks. So once
// MakeNamespace has returned, even a client with a stale directory cannot change a document. A namespace with a custom pager has
// the same markers: see guarded.go. slots.HasMarkers reports whether a pager needs them.
//
// A switch is a change of a namespace's pager. It changes both the directory and the markers, which cannot be done atomically.
// MakeNamespace (package documents) takes these steps:
//
//	to a pager with markers      change the directory, then SetReadOnly
//	to a pager without markers   ClearReadOnly, change the directory, then FinishSwitch in case a marker has come back
//
// The directory decides which pager a namespace has. If a client dies between the steps, the leader of each company makes its
// marker agree with the directory again (FinishSwitchIn). That repair may run concurrently with another switch, so every change
// of a marker is a compare-and-swap on its version (swapMarker). Two functions decide what to write:
//
//	updateMarker  the state that the caller asks for    for SetReadOnly and ClearReadOnly
//	alignMarker   the state that the directory implies  for FinishSwitch and FinishSwitchIn

// readOnlyError refuses a change, and says how to make the namespace writable.
func (s *Schema) readOnlyError() error {
	if s.Pager.IsCustom() {
		return message.Errorf(message.Forbidden, "a transaction cannot change documents of namespace %s, because its custom pager must approve each write and could not roll it back; nothing was changed; make the change outside the transaction", s.Name)
	}
	return message.Errorf(message.Forbidden, "namespace %s is read-only; nothing was changed; run `ns add %s cluster` to make it writable", s.Name, s.Name)
}

// CheckWritable fails if the schema is that of a read-only namespace.
func (s *Schema) CheckWritable() error {
	if s.Pager != nil && s.Pager.Kind == slots.PagerReadOnly {
		return s.readOnlyError()
	}
	return nil
}

// CheckDirectWrite is CheckWritable for a change that would not go through a custom pager.
func (s *Schema) CheckDirectWrite() error {
	if slots.HasMarkers(s.Pager) {
		return s.readOnlyError()
	}
	return nil
}

// SetReadOnly sets the read-only marker of a namespace in all its companies. It also rewrites the markers that exist, so that a
// FinishSwitch that has seen the previous pager cannot remove them.
func (st *Store) SetReadOnly(ctx context.Context, s *Schema) error {
	var written sync.Map // the set of companies in which this call has written the marker
	return st.inRounds(ctx, s, func(s *Schema, c message.CompanyID) (bool, error) {
		const marked = true
		_, alreadyWritten := written.Load(c)
		rewrite := !alreadyWritten // only once per company, or the rounds would never end
		changed, err := st.updateMarker(ctx, s, c, marked, rewrite)
		if changed {
			written.Store(c, true)
		}
		return changed, err
	})
}

// ClearReadOnly removes the read-only markers of a namespace, before the directory gets a pager without them.
func (st *Store) ClearReadOnly(ctx context.Context, s *Schema) error {
	return st.inRounds(ctx, s, func(s *Schema, c message.CompanyID) (bool, error) {
		const marked, rewrite = false, false
		return st.updateMarker(ctx, s, c, marked, rewrite)
	})
}

// FinishSwitch makes the markers of a namespace agree with its current pager, in all its companies.
func (st *Store) FinishSwitch(ctx context.Context, s *Schema) error {
	return st.inRounds(ctx, s, func(s *Schema, c message.CompanyID) (bool, error) {
		return st.alignMarker(ctx, s, c)
	})
}

// FinishSwitchIn is FinishSwitch for one company. It does not need the others.
func (st *Store) FinishSwitchIn(ctx context.Context, d *message.Directory, name string, c message.CompanyID) error {
	s, err := st.FindNamespace(d, name)
	if err != nil {
		return err
	}
	return st.Covering(ctx, s, func(s *Schema) error {
		_, err := st.alignMarker(ctx, s, c)
		return err
	})
}

// inRounds calls update for each company of a namespace, and repeats that until a whole round has changed nothing. One round is
// not enough, because a concurrent move of slots may copy an outdated marker to a company that has already been updated.
func (st *Store) inRounds(
	ctx context.Context,
	s *Schema,
	update func(*Schema, message.CompanyID) (changed bool, err error),
) error {
	return st.Covering(ctx, s, func(s *Schema) error {
		for {
			var again atomic.Bool
			err := wait.Each(s.CompanyIDs(), func(c message.CompanyID) error {
				changed, err := update(s, c)
				if changed {
					again.Store(true)
				}
				return err
			})
			if err != nil || !again.Load() {
				return err
			}
		}
	})
}

// updateMarker sets the marker in one company if marked is true, and removes it otherwise. With rewrite, it sets the marker even
// if it exists, which gives it a new version.
func (st *Store) updateMarker(
	ctx context.Context,
	s *Schema,
	c message.CompanyID,
	marked, rewrite bool,
) (changed bool, err error) {
	for {
		version, err := st.readOnlyVersion(ctx, s, c)
		if err != nil {
			return false, err
		}
		if exists := version != NoVersion; exists == marked && !rewrite {
			return false, nil
		}

		swapped, err := st.swapMarker(ctx, s, c, version, marked)
		if swapped || err != nil {
			return swapped, err
		}
	}
}

// alignMarker makes the marker in one company agree with the namespace's current pager. It does nothing if the marker already
// agrees with the pager of s.
//
// Another client may switch the pager meanwhile. Two rules protect its work:
//
//   - alignMarker reads the marker's version, then the directory, and then makes a compare-and-swap. A later SetReadOnly changes
//     the version, so its marker is never removed.
//   - An absent marker has no version that could protect it in the same way. So alignMarker reads the directory again after each
//     change, and undoes the change if the pager is different by then.
func (st *Store) alignMarker(ctx context.Context, s *Schema, c message.CompanyID) (changed bool, err error) {
	version, err := st.readOnlyVersion(ctx, s, c)
	if exists := version != NoVersion; err != nil || exists == slots.HasMarkers(s.Pager) {
		return false, err
	}

	// Each round compares the marker with the current directory, and corrects the marker if they disagree.
	//
	// The call never writes the same state twice in a row. If someone has changed the marker back, that client is about to
	// switch the pager, and the two could undo each other forever. Once changed is true, lastWritten says whether this call has
	// last set the marker (true) or removed it (false).
	var lastWritten bool
	for {
		d, err := st.Decided(ctx)
		if err != nil {
			return changed, err
		}
		t := d.Table(s.Name)
		if t == nil || t.ID != s.ID { // the namespace has been removed
			return changed, nil
		}
		marked := slots.HasMarkers(t.Pager) // whether the marker should exist
		exists := version != NoVersion
		alreadyWritten := changed && lastWritten == marked
		if exists == marked || alreadyWritten {
			return changed, nil
		}

		swapped, err := st.swapMarker(ctx, s, c, version, marked)
		if err != nil {
			return changed, err
		}
		if swapped {
			changed = true
			lastWritten = marked
		}
		version, err = st.readOnlyVersion(ctx, s, c)
		if err != nil {
			return changed, err
		}
	}
}

// readOnlyVersion returns the version of the read-only marker in a company, or NoVersion. It fails if the namespace is being
// removed.
func (st *Store) readOnlyVersion(ctx context.Context, s *Schema, c message.CompanyID) (uint64, error) {
	check, err := st.ExpectMarker(ctx, s, c) // a CheckKey item, whose Value is the marker's present version
	return check.Value, err
}

// swapMarker sets or removes the marker in one company, if it still has the given version. Otherwise it returns false after a
// backoff.
func (st *Store) swapMarker(
	ctx context.Context,
	s *Schema,
	c message.CompanyID,
	version uint64,
	marked bool,
) (swapped bool, err error) {
	check := message.Item{Kind: message.CheckKey, Key: s.MarkerKey(), Value: version}
	change := message.Item{Kind: message.DropKey, Key: check.Key, Route: s.Coverage()}
	if marked {
		change.Kind = message.SetKey
		change.Value = markerReadOnly
	}

	_, err = st.ChangeKeys(ctx, c, check, change)
	if message.CodeOf(err) != message.Conflict {
		return err == nil, err
	}
	// The version has changed, or a prepared transaction has checked the marker and so locks it.
	if !wait.Sleep(ctx, rand.N(conflictBackoff)) { // ctx has ended, so return the conflict, which ends the caller's loop
		return false, err
	}
	return false, nil
}
