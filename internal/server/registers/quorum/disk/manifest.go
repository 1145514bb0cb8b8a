package disk

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"dmalloc/internal/sys/atomicfile"
)

const (
	manifestName     = "MANIFEST"
	tempManifestName = "MANIFEST.new"
	lockName         = "LOCK"
)

// manifest describes the store's files. It is replaced atomically, by writing a temporary file and renaming it.
type manifest struct {
	Identity
	Shards int    `json:"shards"`
	Serial uint64 `json:"serial"` // groups record it, which exposes an outdated copy of the manifest

	// Segments lists the segments from oldest to newest, each with its seal, which says where its groups end. The newest segment
	// may have grown since the manifest was written. The others must end exactly at their seals.
	Segments []segmentInfo `json:"segments"`

	// Forgotten records the effect of DeleteShards. It maps a shard to a segment number: the shard's records in all earlier
	// segments count as deleted, although they are still in the files.
	Forgotten map[int]uint32 `json:"forgotten,omitempty"`

	Kept map[string][]byte `json:"kept,omitempty"` // named blobs
}

// segmentInfo is the manifest's description of one segment.
type segmentInfo struct {
	Number uint32 `json:"number"`
	seal
}

func (m manifest) clone() manifest {
	m.Segments = slices.Clone(m.Segments)
	m.Forgotten = maps.Clone(m.Forgotten)
	m.Kept = maps.Clone(m.Kept)
	return m
}

func (m manifest) newest() segmentInfo { return m.Segments[len(m.Segments)-1] }

// setNewestSeal records how far the newest segment extends.
func (m *manifest) setNewestSeal(end seal) { m.Segments[len(m.Segments)-1].seal = end }

// isForgotten reports whether DeleteShards has deleted a shard's records in the given segment.
func (m manifest) isForgotten(shard int, number uint32) bool { return number < m.Forgotten[shard] }

// manifestLine returns the line that precedes the JSON body. It is derived from the body, so a change to any byte of the file is
// detected.
func manifestLine(body []byte) string {
	return fmt.Sprintf("dmalloc registers, format 1, %d bytes, crc32c %08x\n", len(body), crc32.Checksum(body, castagnoli))
}

func (m manifest) encode() ([]byte, error) {
	body, err := json.MarshalIndent(m, "", " ")
	if err != nil {
		return nil, err
	}
	return append([]byte(manifestLine(body)), body...), nil
}

// parseManifest decodes a manifest. The string describes what is wrong with it, and is empty on success.
func parseManifest(b []byte) (manifest, string) {
	var m manifest
	end := bytes.IndexByte(b, '\n') + 1
	body := b[end:]
	if string(b[:end]) != manifestLine(body) {
		return m, "manifest checksum mismatch"
	}
	if err := json.Unmarshal(body, &m); err != nil {
		return m, fmt.Sprintf("the manifest was not written by dmalloc (%v)", err)
	}

	if len(m.Segments) == 0 || m.Shards < 1 {
		return m, "the manifest lists no segments or no shards"
	}
	for i, s := range m.Segments {
		outOfRange := s.Number < firstSegment || s.End < 0
		outOfOrder := i > 0 && s.Number <= m.Segments[i-1].Number
		if outOfRange || outOfOrder {
			return m, "the manifest's segments are out of order"
		}
	}
	return m, ""
}

// saveManifest replaces the manifest durably. After any error other than a full disk, it is unknown which manifest is on disk.
func saveManifest(files fileSystem, dir string, m manifest) error {
	b, err := m.encode()
	if err != nil {
		return err
	}
	if len(b) > maxManifestSize {
		return fmt.Errorf("the manifest would be too large (%d bytes)", len(b))
	}

	temporary := filepath.Join(dir, tempManifestName)
	f, err := files.Create(temporary)
	if err != nil {
		return err
	}

	// Replace writes and syncs the temporary file, renames it, and syncs the directory.
	path := filepath.Join(dir, manifestName)
	out := manifestFile{Writer: io.NewOffsetWriter(f, 0), f: f}
	options := atomicfile.Options{
		Rename:  files.Rename,
		Remove:  files.Remove, // if this fails, the next save or Open cleans up
		SyncDir: func(string) error { return asSyncError(files.SyncDir(dir)) },
	}
	return atomicfile.Replace(path, temporary, out, options, atomicfile.Bytes(b))
}

// manifestFile is the temporary file, in the form that atomicfile.Replace needs. It marks the errors of Sync and Close as
// syncErrors.
type manifestFile struct {
	io.Writer
	f file
}

func (m manifestFile) Sync() error  { return asSyncError(m.f.Sync()) }
func (m manifestFile) Close() error { return asSyncError(m.f.Close()) }

// syncError marks a failed sync. It never counts as a full disk, whatever its cause (DISK6).
type syncError struct{ err error }

func (e syncError) Error() string { return e.err.Error() }
func (e syncError) Unwrap() error { return e.err }

func asSyncError(err error) error {
	if err == nil {
		return nil
	}
	return syncError{err}
}
