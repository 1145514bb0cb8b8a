package disk

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"dmalloc/message"
)

// Opening a store has two phases, so that a store that is refused stays exactly as it was found. load first only reads: the
// manifest, the segments that it does not list (leftovers), and those that it lists (readSegment). finishRecovery then cleans up
// after a crash. A directory without a manifest gets a new store instead (initEmpty).

// Open opens the store in dir, and creates the directory if necessary. It reads and verifies every byte of the files. If they are
// damaged or have another identity, it fails with Corrupt and changes nothing. It truncates a torn write (DISK3).
func Open(dir string, id Identity, o Options) (*Store, error) { return open(osFS{}, dir, id, o) }

// open is Open on the given file system.
func open(files fileSystem, dir string, id Identity, o Options) (*Store, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if o.Disk != nil {
		files = faultFS{files, o.Disk} // for injected disk faults
	}
	if len(id.Cluster) > maxClusterName {
		return nil, message.Errorf(message.InvalidArgument,
			"the cluster name is %d bytes long, but the limit is %d", len(id.Cluster), maxClusterName)
	}

	if err := files.MakeDir(dir); err != nil {
		return nil, openError(message.Unavailable, err, "cannot create the register directory %s", dir)
	}
	unlock, err := files.Lock(filepath.Join(dir, lockName))
	if err != nil {
		return nil, openError(message.Unavailable, err, "cannot lock the register store in %s; stop the process that has it open", dir)
	}

	s := &Store{
		dir:           dir,
		id:            id,
		opts:          o,
		fs:            files,
		unlock:        unlock,
		index:         newIndex(o),
		queue:         newQueue(o.QueueBytes),
		wakeCompactor: make(chan struct{}, 1),
		stop:          make(chan struct{}),
		failed:        make(chan error, 1),
	}
	if err := s.load(); err != nil {
		_ = s.closeFiles() // the load error is the one to report
		return nil, err
	}
	s.publishBlobs()

	s.tasks.Add(2)
	go s.writeLoop()
	go s.compactLoop()
	return s, nil
}

// load verifies the files and builds the index. Only after all files have passed does it truncate a torn write and remove
// leftover files.
func (s *Store) load() error {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return readError(s.dir, 0, err)
	}
	if !slices.Contains(names, manifestName) {
		return s.initEmpty(names)
	}

	s.manifest, err = s.readManifest()
	if err != nil {
		return err
	}
	leftover, err := s.leftovers(names)
	if err != nil {
		return err
	}

	// Read the segments from oldest to newest, so that s.current ends up as the newest.
	var prev seal // the end of the previous listed segment
	for i, known := range s.manifest.Segments {
		newest := i == len(s.manifest.Segments)-1
		seg, err := s.readSegment(known, !newest) // all but the newest are sealed
		if err != nil {
			return err
		}

		// Compaction leaves gaps in the numbers, so only adjacent segments can be checked against each other (DISK4).
		// A segment's header has, in seg.prev, the last checksum of its predecessor.
		adjacent := i > 0 && s.manifest.Segments[i-1].Number == seg.number-1
		if adjacent && seg.prev != prev.Sum {
			return damagef(seg.path, 0, "the segment does not follow %s", segmentName(seg.number-1))
		}
		prev = seg.seal
		s.current = seg
	}

	// Each group records the serial number of the manifest under which it was written, and s.current.manifest is the highest.
	if s.current.manifest > s.manifest.Serial {
		return damagef(filepath.Join(s.dir, manifestName), 0,
			"the manifest is an outdated copy: its serial number is %d, but %d was already written",
			s.manifest.Serial, s.current.manifest)
	}
	return s.finishRecovery(leftover)
}

// initEmpty creates the files of a new store in a directory without a manifest. It fails if there is any sign that the store has
// held data.
func (s *Store) initEmpty(names []string) error {
	manifest := filepath.Join(s.dir, manifestName)
	if s.opts.MustExist {
		return damagef(manifest, 0, "the file is missing")
	}

	for _, name := range names {
		// An earlier attempt to create the store may have left an unused first segment, but nothing else.
		number, ok := parseSegmentName(name)
		if !ok {
			continue
		}
		begun, err := s.hasGroups(number)
		if err != nil {
			return err
		}
		if begun || number != firstSegment {
			return damagef(manifest, 0, "the file is missing, although %s exists", name)
		}
	}

	err := s.createFirstFiles()
	if err == nil {
		return nil
	}
	code := message.Unavailable
	if isDiskFull(err) {
		code = message.OutOfMemory
	}
	return openError(code, err, "cannot create the register files in %s; free some disk space and restart the node", s.dir)
}

// createFirstFiles creates the first segment, and a manifest that lists it.
func (s *Store) createFirstFiles() error {
	seg, err := s.createSegment(firstSegment, 0) // 0: there is no previous segment with a checksum
	if err != nil {
		return err
	}
	s.current = seg
	s.index.segments[seg.number] = seg
	return s.installManifest(initialManifest(s.id, s.opts.Shards, seg))
}

func initialManifest(id Identity, shards int, seg *segment) manifest {
	return manifest{
		Identity: id,
		Shards:   shards,
		Segments: []segmentInfo{{Number: seg.number, seal: seg.seal}},
	}
}

// readManifest reads the manifest, and checks that it belongs to this store.
func (s *Store) readManifest() (manifest, error) {
	path := filepath.Join(s.dir, manifestName)
	f, err := s.fs.Open(path)
	if err != nil {
		return manifest{}, readError(path, 0, err)
	}
	defer func() { _ = f.Close() }() // read-only use, so the error does not matter

	size, err := f.Size()
	if err != nil {
		return manifest{}, readError(path, 0, err)
	}
	if size > maxManifestSize {
		return manifest{}, damagef(path, 0, "the manifest exceeds the maximum size")
	}

	b := make([]byte, size)
	if _, err := f.ReadAt(b, 0); err != nil && size > 0 { // parseManifest reports an empty file
		return manifest{}, readError(path, 0, err)
	}

	m, why := parseManifest(b)
	switch {
	case why != "":
		return m, damagef(path, 0, "%s", why)
	case m.Identity != s.id:
		return m, damagef(path, 0, "the files belong to %s, not to %s", m.Identity, s.id)
	case m.Shards != s.opts.Shards:
		return m, damagef(path, 0, "the files were written with %d shards, not %d", m.Shards, s.opts.Shards)
	}
	return m, nil
}

// leftovers returns the paths of the segments that the manifest does not list. Each was either emptied by compaction, or created
// but never written. Any other unlisted segment means that the manifest is outdated.
func (s *Store) leftovers(names []string) (paths []string, err error) {
	newest := s.manifest.newest().Number
	for _, name := range names {
		number, ok := parseSegmentName(name)
		if !ok {
			continue
		}
		listed := slices.ContainsFunc(s.manifest.Segments, func(info segmentInfo) bool { return info.Number == number })
		if listed {
			continue
		}

		path := filepath.Join(s.dir, name)
		// A crash during rotate can leave one unused segment directly after the newest. An older number was emptied by
		// compaction.
		if number > newest {
			begun, err := s.hasGroups(number)
			if err != nil {
				return nil, err
			}
			if begun || number != newest+1 {
				return nil, damagef(path, 0, "the segment is not in the manifest, so the manifest is an outdated copy")
			}
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// hasGroups reports whether a group or a mark was ever written to a segment that the manifest does not list.
func (s *Store) hasGroups(number uint32) (bool, error) {
	seg, w, err := s.openSegment(number)
	if err != nil {
		return false, err
	}
	defer func() { _ = seg.file.Close() }() // read-only use, so the error does not matter

	b, err := w.at(0, segmentFixed+maxClusterName)
	if err != nil {
		return false, readError(seg.path, 0, err)
	}
	if seg.parseHeader(b, s.id) != "" {
		return false, nil // an incomplete or damaged header counts as an unused segment
	}

	// Three things show that the segment was used: a group or mark at its start, damage there, or a group header further on.
	// scanGroup shows the first in seg.Seq or seg.marked. Its first result, a possible torn write, proves nothing by itself.
	_, err = seg.scanGroup(w, func(scannedRecord) {})
	var damage *DamageError
	if err != nil && !errors.As(err, &damage) {
		return false, readError(seg.path, seg.End, err)
	}
	later, err := seg.findLaterGroup(w) // an offset, or -1
	if err != nil {
		return false, readError(seg.path, seg.End, err)
	}

	startsWithGroup := seg.Seq > 0 || seg.marked
	return damage != nil || startsWithGroup || later >= 0, nil
}

// openSegment opens a segment's file for a scan. It reads nothing yet.
func (s *Store) openSegment(number uint32) (*segment, *scanReader, error) {
	seg := &segment{number: number, path: filepath.Join(s.dir, segmentName(number))}
	f, err := s.fs.Open(seg.path)
	if err != nil {
		return nil, nil, readError(seg.path, 0, err)
	}
	seg.file = f
	size, err := f.Size()
	if err != nil {
		_ = f.Close() // read-only use, so the error does not matter
		return nil, nil, readError(seg.path, 0, err)
	}
	return seg, &scanReader{file: f, size: size}, nil
}

// readSegment opens a segment that the manifest lists, and adds its records to the index. exact is true for a sealed segment,
// which must end exactly where the manifest says.
func (s *Store) readSegment(known segmentInfo, exact bool) (*segment, error) {
	seg, w, err := s.openSegment(known.Number)
	if err != nil {
		return nil, err
	}
	s.index.segments[seg.number] = seg // so that closeFiles closes it after an error

	b, err := w.at(0, segmentFixed+maxClusterName)
	if err != nil {
		return nil, readError(seg.path, 0, err)
	}
	if why := seg.parseHeader(b, s.id); why != "" {
		return nil, damagef(seg.path, 0, "%s", why)
	}

	var indexErr error // the first error of indexRecord
	torn, err := seg.scan(w, known.seal, exact, func(f scannedRecord) {
		err := s.indexRecord(seg, f)
		if indexErr == nil {
			indexErr = err
		}
	})
	switch {
	case err != nil:
		return nil, err
	case indexErr != nil:
		return nil, indexErr
	case torn != "":
		s.opts.Log.Info("discarded a torn register write that was never acknowledged", "file", seg.path, "offset", seg.End, "why", torn)
	}
	return seg, nil
}

// indexRecord adds a scanned record to the index, unless it was deleted by DeleteShards or is superseded. Records with equal tags
// are copies that an unfinished compaction has left, so either will do.
func (s *Store) indexRecord(seg *segment, f scannedRecord) error {
	shard, err := s.index.shardOf(f.id)
	if err != nil {
		return err
	}
	if s.manifest.isForgotten(shard, seg.number) || f.tag.Compare(s.index.tag(f.id)) <= 0 {
		return nil
	}

	s.index.mu.Lock()
	defer s.index.mu.Unlock()
	s.index.put(entry{
		id:     f.id,
		tag:    f.tag,
		number: seg.number,
		offset: uint32(f.offset),
		size:   uint32(len(f.value)),
	}, shard)
	return nil
}

// finishRecovery brings the files to the state after a clean Close. It removes leftover files, truncates a torn write, and
// records the end of the newest segment in the manifest.
func (s *Store) finishRecovery(leftover []string) error {
	var err error
	for _, path := range leftover {
		err = errors.Join(err, s.fs.Remove(path))
	}
	removeErr := s.fs.Remove(filepath.Join(s.dir, tempManifestName))
	if !errors.Is(removeErr, fs.ErrNotExist) {
		err = errors.Join(err, removeErr)
	}

	seg := s.current
	size, sizeErr := seg.file.Size()
	err = errors.Join(err, sizeErr)
	if err == nil && size > seg.End {
		// A mark or a torn write follows the last group. unmark truncates either, but only if marked is set.
		seg.marked = true
		err = seg.unmark()
	}
	if err != nil {
		return openError(message.Unavailable, err,
			"cannot truncate the torn write at the end of %s; make the files writable and restart the node", seg.path)
	}
	seg.marked = false // the writer appends a new mark when it starts

	m := s.manifest.clone()
	m.setNewestSeal(seg.seal)
	err = s.installManifest(m)

	// If the disk is merely full, the old manifest is still in place and valid. After any other error, it is unknown which one is
	// on disk.
	if err != nil && !isDiskFull(err) {
		path := filepath.Join(s.dir, manifestName)
		return openError(message.Unavailable, err, "cannot write %s; fix the disk and restart the node", path)
	}
	return nil
}
