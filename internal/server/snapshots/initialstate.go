package snapshots

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// A restored company starts a new Raft log from an initial state, which is the company's image in the snapshot. Each founder
// (one of the company's first replicas) needs that image in its local store before it can start:
//
//  1. RetainInitialState puts the image under the label "seat COMPANY REPLICA". If the node lacks it, reconcile fetches it first.
//  2. AttachInitialState lets the starting replica read it.
//  3. ReleaseInitialState removes the label, once a Raft snapshot contains all of the image.
//
// The label has one root, which is the image. Its value has what else the replica needs (initialStateValue).

const initialStatePrefix = "seat "

func initialStateLabel(id message.CompanyID, replica uint64) string {
	return fmt.Sprintf("%s%s %d", initialStatePrefix, id, replica)
}

// initialStateValue returns the value of that label: the company's receipt tree (the state of the Merkle tree that proves its
// receipts). If the restore keeps any locks, a line break and their JSON follow.
func initialStateValue(c *message.Company) []byte {
	if len(c.Locks) == 0 {
		return []byte(c.Tree)
	}
	return append([]byte(c.Tree+"\n"), message.JSON(c.Locks)...)
}

// InitialStates lists the local replicas that need an initial state, as of one instant.
type InitialStates struct {
	Pending []InitialState // replicas of which this node is the founder, and which it has not started yet
	InUse   []InitialState // replicas whose log still begins with their initial state
}

// InitialState identifies one replica that needs an initial state.
type InitialState struct {
	Company message.CompanyID
	Replica uint64
}

// RetainInitialState labels the image that a replica of the restored company c starts from, and reports whether the image is
// stored here. If it is not, the service fetches it and then calls [Config.InitialStateReady].
func (s *Service) RetainInitialState(c *message.Company, replica uint64) (stored bool, err error) {
	st, err := s.openStore()
	if err != nil {
		return false, err
	}
	if _, found, err := st.Label(initialStateLabel(c.ID, replica)); found || err != nil {
		return found, err
	}

	var name image.Name
	if err := name.UnmarshalText([]byte(c.Image)); err != nil { // c.Image is the hash of the image's root chunk
		return false, err
	}
	d := st.Draft()
	stored, err = d.Have(name)
	if stored && err == nil {
		if err := d.Commit(initialStateLabel(c.ID, replica), initialStateValue(c), name); err != nil {
			return true, errors.Join(err, d.Abort())
		}
		return true, nil
	}
	s.triggerReconcile() // reconcileInitialStates fetches the image
	return false, errors.Join(err, d.Abort())
}

// ReleaseInitialState releases a replica's initial state, once a Raft snapshot contains it or the replica is deleted.
func (s *Service) ReleaseInitialState(id message.CompanyID, replica uint64) error {
	if s.neverUsed() {
		return nil
	}
	st, err := s.openStore()
	if err == nil {
		_, err = st.Remove(initialStateLabel(id, replica))
	}
	return err
}

// AttachInitialState makes a replica start from its retained initial state. It does nothing if there is none. An error is
// reported when the replica reads the initial state.
func (s *Service) AttachInitialState(assignment *owner.Assignment) {
	if s.neverUsed() { // this node has no store
		return
	}
	st, err := s.openStore()
	if err != nil {
		assignment.OpenInitialState = func() (io.ReadCloser, error) { return nil, err }
		return
	}

	// The initial state may be in a store that has been set aside.
	var source image.Source = st
	l, found, err := st.Label(initialStateLabel(assignment.Company, assignment.Replica))
	for _, old := range s.oldStores() {
		if err == nil && !found {
			source = old
			l, found, err = old.Label(initialStateLabel(assignment.Company, assignment.Replica))
		}
	}
	if err == nil && !found {
		return
	}

	tree, locks, hasLocks := strings.Cut(string(l.Value), "\n")
	assignment.Tree = tree
	if err == nil && hasLocks {
		err = json.Unmarshal([]byte(locks), &assignment.Locks)
	}
	assignment.OpenInitialState = func() (io.ReadCloser, error) {
		if err != nil {
			return nil, err // the label could not be read
		}
		src := fallbackSource{s, source}
		got, err := src.Get(l.Roots)
		if err != nil {
			return nil, err
		}
		im, err := company.ParseSnapshotRoot(got[0])
		if err != nil {
			return nil, err
		}
		r, w := io.Pipe()
		// The argument true makes WriteTo include the memory. The goroutine ends when r is closed, if not before.
		go func() { w.CloseWithError(im.WriteTo(w, src, true)) }()
		return r, nil
	}
}

// fallbackSource reads chunks from the local store, and from other nodes if that fails.
type fallbackSource struct {
	service *Service
	local   image.Source
}

func (x fallbackSource) Get(names []image.Name) ([]image.Piece, error) {
	got, err := x.local.Get(names)
	if err == nil || x.service.host.Heap() == nil { // without the node's client, no other node can be asked
		return got, err
	}
	host := x.service.host
	host.Log().Warn("read a snapshot", "error", err)
	peers := x.service.peerSource(host.Context(), host.Directory(), noPreferredCompany)
	return peers.Get(names)
}

// reconcileInitialStates fetches the initial states that pending replicas lack, and deletes those that no replica needs.
func (s *Service) reconcileInitialStates(st *chunkstore.Store, d *message.Directory, labels []chunkstore.Label) (err error) {
	states := s.cfg.InitialStates(d)
	var unneeded []string
	for _, l := range labels {
		if !strings.HasPrefix(l.Name, initialStatePrefix) {
			continue
		}
		needed := initialStateInUse(states.InUse, l.Name) || initialStatePending(d, states.Pending, s.host.ID(), l.Name)
		if !needed {
			unneeded = append(unneeded, l.Name)
		}
	}
	for _, name := range unneeded {
		_, removeErr := st.Remove(name)
		err = errors.Join(err, removeErr)
	}

	for _, state := range states.Pending {
		err = errors.Join(err, s.fetchInitialState(st, d, d.Company(state.Company), state.Replica))
	}
	return err
}

// initialStateInUse reports whether label is the initial state of a replica whose log still begins with it.
func initialStateInUse(inUse []InitialState, label string) bool {
	for _, k := range inUse {
		if initialStateLabel(k.Company, k.Replica) == label {
			return true
		}
	}
	return false
}

// initialStatePending reports whether label is the initial state of a pending replica, of which the node me is the founder.
func initialStatePending(d *message.Directory, pending []InitialState, me message.NodeID, label string) bool {
	for _, state := range pending {
		c := d.Company(state.Company)
		for _, f := range c.Founders {
			if f.Node == me && initialStateLabel(c.ID, f.Replica) == label {
				return true
			}
		}
	}
	return false
}

// fetchInitialState fetches a replica's initial state from other nodes.
func (s *Service) fetchInitialState(st *chunkstore.Store, d *message.Directory, c *message.Company, replica uint64) error {
	if _, found, err := st.Label(initialStateLabel(c.ID, replica)); found || err != nil {
		return err
	}

	var name image.Name
	if err := name.UnmarshalText([]byte(c.Image)); err != nil {
		return err
	}
	draft := st.Draft()
	err := image.Copy(draft, s.peerSource(s.host.Context(), d, c.ID), name)
	if err == nil {
		err = draft.Commit(initialStateLabel(c.ID, replica), initialStateValue(c), name)
	}
	s.cfg.InitialStateFetched(InitialState{c.ID, replica}, err)
	if err != nil {
		return errors.Join(fmt.Errorf("fetch the initial state of company %s: %w", c.ID, err), draft.Abort())
	}
	s.cfg.InitialStateReady()
	return nil
}
