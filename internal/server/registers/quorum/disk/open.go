package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"dmalloc/message"
)

// Open opens the store in dir, and creates the directory if necessary. It reads and verifies every byte of the files. If they are
// damaged or have another identity, it fails with Corrupt and changes nothing. It truncates a torn write (DISK3).
func Open(dir string, id Identity, o Options) (*Store, error) { return open(osFS{}, dir, id, o) }

func open(l fileSystem, dir string, id Identity, o Options) (*Store, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if o.Disk != nil {
		l = faultFS{l, o.Disk}
	}
	if len(id.Cluster) > maxClusterName {
		return nil, message.Errorf(message.InvalidArgument, "the cluster name is %d bytes long, but the limit is %d", len(id.Cluster), maxClusterName)
	}
	if err := l.MakeDir(dir); err != nil {
		return nil, &message.Error{Op: "disk.Open", Code: message.Unavailable, Text: fmt.Sprintf("cannot create the register directory %s", dir), Err: err}
	}
	unlock, err := l.Lock(filepath.Join(dir, lockName))
	if err != nil {
		return nil, &message.Error{Op: "disk.Open", Code: message.Unavailable, Text: fmt.Sprintf("cannot lock the register store in %s; stop the process that has it open", dir), Err: err}
	}
	s := &Store{
		dir: dir, id: id, opts: o, fs: l, unlock: unlock,
		index: newIndex(o), queue: newQueue(o.QueueBytes),
		wakeCompactor: make(chan struct{}, 1), stop: make(chan struct{}), failed: make(chan error, 1),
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
	if s.manifest, err = s.readManifest(); err != nil {
		return err
	}
	leftover, err := s.leftovers(names)
	if err != nil {
		return err
	}
	var prev seal
	for i, known := range s.manifest.Segments {
		newest := i == len(s.manifest.Segments)-1
		c, err := s.readSegment(known, !newest)
		if err != nil {
			return err
		}
		if i > 0 && s.manifest.Segments[i-1].Number == c.number-1 && c.prev != prev.Sum {
			return damagef(c.path, 0, "the segment does not follow %s", segmentName(c.number-1))
		}
		prev, s.current = c.seal, c
	}
	if s.current.manifest > s.manifest.Serial {
		return damagef(filepath.Join(s.dir, manifestName), 0, "the manifest is an outdated copy: its serial number is %d, but %d was already written", s.manifest.Serial, s.current.manifest)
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
	c, err := s.createSegment(firstSegment, 0)
	if err == nil {
		s.current, s.index.segments[c.number] = c, c
		err = s.installManifest(initialManifest(s.id, s.opts.Shards, c))
	}
	if err == nil {
		return nil
	}
	code := message.Unavailable
	if isDiskFull(err) {
		code = message.OutOfMemory
	}
	return &message.Error{Op: "disk.Open", Code: code, Text: fmt.Sprintf("cannot create the register files in %s; free some disk space and restart the node", s.dir), Err: err}
}

func initialManifest(id Identity, shards int, c *segment) manifest {
	return manifest{Identity: id, Shards: shards, Segments: []segmentInfo{{c.number, c.seal}}}
}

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
	if _, err := f.ReadAt(b, 0); err != nil && size > 0 {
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
		if !ok || slices.ContainsFunc(s.manifest.Segments, func(k segmentInfo) bool { return k.Number == number }) {
			continue
		}
		path := filepath.Join(s.dir, name)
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
	c, w, err := s.openSegment(number)
	if err != nil {
		return false, err
	}
	defer func() { _ = c.file.Close() }() // read-only use, so the error does not matter
	b, err := w.at(0, segmentFixed+maxClusterName)
	if err != nil {
		return false, readError(c.path, 0, err)
	}
	if c.parseHeader(b, s.id) != "" {
		return false, nil // an incomplete or damaged header counts as an unused segment
	}
	each := func(scannedRecord) {}
	_, err = c.scanGroup(w, each)
	var damage *DamageError
	if err != nil && !errors.As(err, &damage) {
		return false, readError(c.path, c.End, err)
	}
	later, err := c.findLaterGroup(w)
	if err != nil {
		return false, readError(c.path, c.End, err)
	}
	return damage != nil || c.Seq > 0 || c.marked || later >= 0, nil
}

func (s *Store) openSegment(number uint32) (*segment, *scanReader, error) {
	c := &segment{number: number, path: filepath.Join(s.dir, segmentName(number))}
	f, err := s.fs.Open(c.path)
	if err != nil {
		return nil, nil, readError(c.path, 0, err)
	}
	c.file = f
	size, err := f.Size()
	if err != nil {
		_ = f.Close() // read-only use, so the error does not matter
		return nil, nil, readError(c.path, 0, err)
	}
	return c, &scanReader{file: f, size: size}, nil
}

// readSegment opens a segment that the manifest lists, and adds its records to the index. exact is true for a sealed segment.
func (s *Store) readSegment(known segmentInfo, exact bool) (*segment, error) {
	c, w, err := s.openSegment(known.Number)
	if err != nil {
		return nil, err
	}
	s.index.segments[c.number] = c // so that closeFiles closes it after an error
	b, err := w.at(0, segmentFixed+maxClusterName)
	if err != nil {
		return nil, readError(c.path, 0, err)
	}
	if why := c.parseHeader(b, s.id); why != "" {
		return nil, damagef(c.path, 0, "%s", why)
	}
	var refused error
	torn, err := c.scan(w, known.seal, exact, func(f scannedRecord) {
		if err := s.indexRecord(c, f); refused == nil {
			refused = err
		}
	})
	switch {
	case err != nil:
		return nil, err
	case refused != nil:
		return nil, refused
	case torn != "":
		s.opts.Log.Info("discarded a torn register write that was never acknowledged", "file", c.path, "offset", c.End, "why", torn)
	}
	return c, nil
}

// indexRecord adds a scanned record to the index, unless it was deleted by DeleteShards or is superseded.
func (s *Store) indexRecord(c *segment, f scannedRecord) error {
	shard, err := s.index.shardOf(f.id)
	if err != nil {
		return err
	}
	if s.manifest.isForgotten(shard, c.number) || f.tag.Compare(s.index.tag(f.id)) <= 0 {
		return nil
	}
	s.index.mu.Lock()
	defer s.index.mu.Unlock()
	s.index.put(entry{id: f.id, tag: f.tag, number: c.number, offset: uint32(f.offset), size: uint32(len(f.value))}, shard)
	return nil
}

// finishRecovery brings the files to the state after a clean Close. It removes leftover files, truncates a torn write, and
// records the end of the newest segment in the manifest.
func (s *Store) finishRecovery(leftover []string) error {
	var err error
	for _, path := range leftover {
		err = errors.Join(err, s.fs.Remove(path))
	}
	if e := s.fs.Remove(filepath.Join(s.dir, tempManifestName)); !errors.Is(e, fs.ErrNotExist) {
		err = errors.Join(err, e)
	}
	c := s.current
	size, e := c.file.Size()
	if err = errors.Join(err, e); err == nil && size > c.End {
		c.marked = true // or a torn write, which unmark truncates in the same way
		err = c.unmark()
	}
	if err != nil {
		return &message.Error{Op: "disk.Open", Code: message.Unavailable, Text: fmt.Sprintf("cannot truncate the torn write at the end of %s; make the files writable and restart the node", c.path), Err: err}
	}
	c.marked = false
	m := s.manifest.clone()
	m.Segments[len(m.Segments)-1].seal = c.seal
	if err := s.installManifest(m); err != nil {
		// If the disk is merely full, the old manifest is still in place and valid. After any other error, it is unknown which
		// one is on disk.
		if isDiskFull(err) {
			return nil
		}
		return &message.Error{Op: "disk.Open", Code: message.Unavailable, Text: fmt.Sprintf("cannot write %s; fix the disk and restart the node", filepath.Join(s.dir, manifestName)), Err: err}
	}
	return nil
}
