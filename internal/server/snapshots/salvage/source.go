package salvage

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/company/owner"
	"dmalloc/message"
)

// This file chooses the replica from which each company comes (choose), judges whether it has every acknowledged write (judge),
// and loads it into memory (load).
//
// A restore or a recovery starts a new generation of a company: a new Raft group with an empty log, whose first replicas are its
// founders. Until such a replica has a Raft snapshot, its log applies to an initial state that is stored elsewhere: in the
// restored heap snapshot (the company's image), or in a file that the recovery wrote (loadInitialState).
//
// s.initial is the directory with which the cluster was created, and s.directory is the newest one that has survived.

const noReplica = "no usable replica survives"

// replica is a surviving replica of a company.
type replica struct {
	*owner.Stored
	dir *dataDir
}

// compare orders replicas by how advanced they are. A later generation always wins. Within a generation, it compares as a Raft
// election does: by the term of the last entry, and then by its index. A replica that has a Raft snapshot but has lost its log
// has the term 0. All its entries are committed, so the index alone decides in that case.
func (r replica) compare(o replica) int {
	byGeneration := cmp.Compare(r.Generation, o.Generation)
	byIndex := cmp.Compare(r.Index, o.Index)
	if r.Term == 0 || o.Term == 0 {
		return cmp.Or(byGeneration, byIndex)
	}
	return cmp.Or(byGeneration, cmp.Compare(r.Term, o.Term), byIndex)
}

// source is where a company comes from, and what the survey has found in it.
type source struct {
	id      message.CompanyID
	replica *replica // nil if the company is missing
	state   State    // Complete, Stale or Missing, as the report shows it; unrelated to the type state below

	surveyed
}

// replicasOf returns the surviving replicas of a company.
func (s *salvager) replicasOf(id message.CompanyID) (all []replica) {
	for _, d := range s.dirs {
		for _, r := range d.replicas {
			if r.Company == id {
				all = append(all, replica{r, d})
			}
		}
	}
	return all
}

// choose calls load with each of all, the replicas of a company, until it succeeds. It tries the most advanced first (SALVAGE2).
// It adds the result to the report, under the given name. If no replica can be loaded, the source has the state Missing.
func (s *salvager) choose(id message.CompanyID, name string, all []replica, load func(*source) error) (*source, error) {
	src := &source{id: id, state: Missing}
	part := Part{Name: name, State: Missing, Detail: noReplica}
	for _, r := range all {
		if r.Damage != nil {
			s.warn("%s is damaged in %s, and may lack later changes there: %s", name, r.dir.path, describe(r.Damage))
		}
	}

	left := slices.Clone(all) // the replicas that have not been tried yet
	for len(left) > 0 && src.replica == nil {
		r := slices.MaxFunc(left, replica.compare)
		left = slices.DeleteFunc(left, func(o replica) bool { return o == r })
		if r.Index == 0 && r.Generation == 0 {
			continue // it had not received anything yet, or nothing of it is left
		}

		attempt := &source{id: id, replica: &r}
		err := load(attempt)
		switch {
		case message.CodeOf(err) == message.Unsupported || isDamagedMemory(err):
			// Do not fall back to an older replica, which would lack newer writes.
			return nil, err
		case err != nil:
			r.Damage = err // r shares its Stored with all, so judge no longer counts this replica as intact
			s.warn("%s cannot be read from %s: %s", name, r.dir.path, describe(err))
		default:
			src = attempt
			var why string
			src.state, why = s.judge(r, all)
			index := message.IndexText(owner.FirstIndex(r.Generation) + r.Index)
			part.State = src.state
			part.Detail = fmt.Sprintf("up to index %s, from %s%s", index, r.dir.path, why)
		}
	}
	s.report.Parts = append(s.report.Parts, part)
	return src, nil
}

// judge decides whether the chosen replica has every committed entry (SALVAGE3). If it may not, the state is Stale, and the
// string is the reason, to be appended to the company's line in the report.
func (s *salvager) judge(chosen replica, all []replica) (State, string) {
	c := s.directory.Company(chosen.Company)
	switch {
	case c == nil || c.Generation < chosen.Generation:
		s.warn("the directory is older than company %s, which was created, recovered or restored later; tables and other companies may be from before that", chosen.Company)
		return Stale, "; it is newer than the directory"
	case c.Generation > chosen.Generation:
		return Stale, "; it is from before a recovery"
	}

	// Count the owners whose replicas are intact. If they intersect every majority, one of them has every committed entry, and so
	// has the chosen replica, which is the most advanced.
	intact := 0
	need := registers.IntersectionSize(len(c.Owners))
	for _, o := range c.Owners {
		isIntactCopy := func(r replica) bool {
			isOwner := r.Replica == o.Replica && r.Generation == c.Generation
			return isOwner && r.Damage == nil && s.isCurrent(r.dir)
		}
		if slices.ContainsFunc(all, isIntactCopy) {
			intact++
		}
	}
	if c.Changing() { // the owners were changing, so any of them may have been a voter
		need = len(c.Owners)
	}

	switch {
	case intact < need:
		return Stale, fmt.Sprintf("; intact replicas: %d of %d", intact, len(c.Owners))
	case c.ID != 0 && s.companies[0].state != Complete: // the directory, and so its list of owners, may be out of date
		return Stale, "; it may have had other owners"
	}
	return Complete, ""
}

// loadDirectory loads the cluster's directory (company 0).
func (s *salvager) loadDirectory() error {
	adopt := func(d *owner.Directory) {
		s.index = d // the whole state machine, which also has the index of names
		s.directory = d.Current().Clone()
	}
	adopt(owner.NewDirectory(s.initial)) // in case no replica can be read

	src, err := s.choose(0, "the directory", s.replicasOf(0), func(src *source) error {
		d := owner.NewDirectory(s.initial)
		err := src.replica.Load(d, func(*message.Batch, *company.Applied) {})
		if err == nil {
			adopt(d)
		}
		return err
	})

	s.companies = []*source{src}
	if s.directory.Format() >= firstRecordedFormat {
		s.format = s.directory.Format()
	}
	return err
}

// firstRecordedFormat is the first data format that log entries and snapshots record. Those of older formats have 0 in its place.
const firstRecordedFormat = 6

// candidates returns the replicas from which a company may come.
func (s *salvager) candidates(id message.CompanyID) []replica {
	all := s.replicasOf(id)
	c := s.directory.Company(id)
	if c == nil || c.Generation == 0 {
		return all
	}

	// A restore has discarded the generations before c.Restored.
	all = slices.DeleteFunc(all, func(r replica) bool { return r.Generation < c.Restored })

	// A founder is one of the first replicas of a generation. It may have stopped before it had a log, and then has only its
	// initial state: the image in a restored snapshot (c.Image), or a file from a recovery. Add it as a replica with an empty
	// log.
	for _, d := range s.dirs {
		for _, f := range c.Founders {
			if f.Node != d.identity.Node {
				continue
			}
			if c.Image != "" || exists(owner.InitialStatePath(d.path, id, f.Replica)) {
				all = append(all, replica{&owner.Stored{Company: id, Generation: c.Generation}, d})
			}
		}
	}
	return all
}

// state is a company in memory.
type state struct {
	*owner.Heap
	id         message.CompanyID
	generation uint64
	format     int
}

// apply applies one operation as a new log entry.
func (c *state) apply(m *message.Message) error {
	index := max(c.Index(), owner.FirstIndex(c.generation)) + 1
	batch := &message.Batch{Format: c.format, Messages: []*message.Message{m}}
	applied := c.Apply(index, batch)
	return applied.Results[0].Answer(m).Err()
}

// load loads a company, ends any pause of writes for a snapshot, and decides its pending names. A missing company is empty.
// applied, if not nil, is called with each entry of the log.
func (s *salvager) load(src *source, applied func(*message.Batch, *company.Applied)) (*state, error) {
	cfg := company.Config{ID: src.id, Cluster: s.report.Cluster, Thresholds: &s.initial.Settings.Thresholds}
	if c := s.initial.Company(src.id); c != nil { // a company that was founded later gets its capacity from its log
		cfg.Base = c.Base
		cfg.Limit = c.Limit
		cfg.Capacity = c.Capacity
	}

	c := &state{Heap: owner.NewHeap(cfg), id: src.id}
	if r := src.replica; r != nil {
		c.generation = r.Generation
		if r.Generation > 0 && !r.HasSnapshot() { // the log starts from the state that a restore or a recovery gave it
			if err := s.loadInitialState(c, r); err != nil {
				return nil, err
			}
		}
		err := r.Load(c.Heap, func(b *message.Batch, a *company.Applied) {
			s.format = max(s.format, b.Format) // the directory may be from before an upgrade
			if applied != nil {
				applied(b, a)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	c.format = s.format

	// A client that was taking a snapshot may have frozen the company's writes. Release the freeze.
	if token, _ := c.Frozen(); token != 0 {
		m := message.New(message.SNAP)
		m.Value = message.SnapRelease
		m.Token = token
		if err := c.apply(m); err != nil {
			return nil, err
		}
	}
	return c, s.decideNames(c)
}

// loadInitialState loads the state from which a recovered or restored company's log starts.
func (s *salvager) loadInitialState(c *state, r *replica) error {
	listed := s.directory.Company(c.id)
	// current means that the directory's entry describes the replica's generation.
	current := listed != nil && listed.Generation == r.Generation && len(listed.Founders) > 0
	var in io.ReadCloser
	var err error
	switch {
	case current && listed.Image != "": // a restore from a snapshot
		in, err = s.openImage(listed.Image)
	case current && listed.Founders[0].From == 0: // no image, and no replica from which it was recovered
		return nil // the restored snapshot did not have this company
	case current: // a recovery from a surviving replica
		in, err = os.Open(owner.InitialStatePath(r.dir.path, c.id, listed.Founders[0].Replica))
	default: // the directory does not describe this generation, so try the replica's own file
		in, err = os.Open(owner.InitialStatePath(r.dir.path, c.id, r.Replica))
	}
	if err != nil {
		return fmt.Errorf("the initial state of generation %d is lost: %w", r.Generation, err)
	}

	install, err := c.Load(bufio.NewReaderSize(in, 1<<20)) // only decodes; install replaces the state
	err = errors.Join(err, in.Close())
	if err != nil {
		return err
	}
	install()
	if current {
		if err := c.KeepLocks(listed.Locks); err != nil {
			return err
		}
	}
	c.Renew(owner.FirstIndex(r.Generation)) // gives all keys new versions, as the replica did at its start
	if current && listed.Image != "" {
		return c.SetReceiptTree(listed.Tree) // an image does not contain the tree of receipts
	}
	c.NoteLostReplies() // a recovery may have lost the stored replies to recent requests
	return nil
}

// openImage reads a company's part of a restored snapshot from the snapshot stores.
func (s *salvager) openImage(id string) (io.ReadCloser, error) {
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		return nil, err
	}
	stores, err := s.openSnapshots()
	if err != nil {
		return nil, err
	}

	r, w := io.Pipe()
	in := imageReader{r, make(chan struct{})}
	go func() {
		defer close(in.done)
		got, err := stores.Get([]image.Name{name})
		var root company.SnapshotRoot
		if err == nil {
			root, err = company.ParseSnapshotRoot(got[0])
		}
		if err == nil {
			err = root.WriteTo(w, stores, true) // true: with the memory
		}
		w.CloseWithError(errors.Join(err, stores.Close()))
	}()
	return in, nil
}

// imageReader waits in Close for the goroutine that writes to it.
type imageReader struct {
	*io.PipeReader
	done chan struct{}
}

func (r imageReader) Close() error {
	defer func() { <-r.done }()
	return r.PipeReader.Close()
}
