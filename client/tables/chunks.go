package tables

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/tables"
	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// A value of a content-addressed table may be larger than one message (message.MaxValue). It is then split into chunks, and its
// key holds a manifest, which says where the chunks are. An upload is one attempt to store such a value. It has a random ID, and
// stores each chunk under that ID and the chunk's index:
//
//	TABLE/chunks/UPLOAD/0 ... TABLE/chunks/UPLOAD/n    written first
//	TABLE/keys/SHA-256 of the value ──▶ manifest       written when all chunks are stored
//
// Uploads never share chunks, so deleting a value needs no reference counts. A failed upload can leave only chunks, which
// a Sweeper collects.
//
// TableLoad stores a value of any size, and calls putChunked for a large one. TableSend reads it back, with copyChunks.

const (
	chunkedFlag  = 1 << 16 // set in the type number of a chunked value
	uploadIDSize = 16      // the start time in Unix milliseconds, and 8 random bytes

	manifestHeaderSize = uploadIDSize + 8 // the upload ID and the total size, which precede the chunk hashes
)

// manifest is stored under the key of a chunked value. It has the upload ID, the total size, and the SHA-256 of each chunk.
type manifest struct {
	uploadID    [uploadIDSize]byte
	size        uint64
	chunkHashes []tables.Digest
}

func (m *manifest) encode() []byte {
	b := binary.BigEndian.AppendUint64(m.uploadID[:], m.size)
	for _, hash := range m.chunkHashes {
		b = append(b, hash[:]...)
	}
	return b
}

func parseManifest(b []byte) (m manifest, err error) {
	if len(b) < manifestHeaderSize || (len(b)-manifestHeaderSize)%sha256.Size != 0 {
		return m, message.Errorf(message.Corrupt, "the value's chunk list is corrupt")
	}

	b = b[copy(m.uploadID[:], b):]
	m.size = binary.BigEndian.Uint64(b)
	b = b[8:]
	for ; len(b) > 0; b = b[sha256.Size:] {
		m.chunkHashes = append(m.chunkHashes, tables.Digest(b[:sha256.Size]))
	}
	return m, nil
}

// chunkKey returns the stored key of chunk i of an upload.
func chunkKey(s *kv.Schema, m *manifest, i int) []byte {
	key := append([]byte(s.Prefix), kv.SpaceChunks)
	key = append(key, m.uploadID[:]...)
	return binary.BigEndian.AppendUint32(key, uint32(i))
}

// chunkSize returns the size of a chunk, which tests can lower.
func chunkSize(st *kv.Store) int { return cmp.Or(st.Thresholds().FileChunkBytes, message.MaxValue) }

// maxChunks is the number of chunk hashes that fit into a manifest.
const maxChunks = (message.MaxValue - manifestHeaderSize) / sha256.Size

// MaxContentSize is the size limit of a value of type bytes in a table with keys by content.
const MaxContentSize = maxChunks * message.MaxValue

var errContentSize = message.Errorf(message.InvalidArgument,
	"the value is larger than the limit of %s; nothing was changed; split it into smaller values",
	message.SizeText(MaxContentSize))

// checkFileSize refuses a file that is too large before any of it is uploaded. Other readers do not know their size.
func checkFileSize(from io.Reader) error {
	f, ok := from.(fs.File)
	if !ok {
		return nil
	}
	info, err := f.Stat()
	if err == nil && info.Mode().IsRegular() && info.Size() > MaxContentSize {
		return errContentSize
	}
	return nil
}

// TableLoad is TablePut for a value that is read from a stream. The stream holds raw bytes if the table's values have the type
// bytes, and JSON otherwise. In a content-addressed table of bytes, a value may have up to [MaxContentSize] bytes (31 GB).
func (tc *TableClient) TableLoad(
	ctx context.Context,
	name, key string,
	from io.Reader,
	ifVersion uint64,
) (TableRow, error) {
	return tc.load(ctx, name, key, from, ifVersion, 0)
}

// load is TableLoad with a TTL, or 0 for none.
func (tc *TableClient) load(
	ctx context.Context,
	name, key string,
	from io.Reader,
	ifVersion uint64,
	ttl time.Duration,
) (row TableRow, err error) {
	if err := checkFileSize(from); err != nil {
		return row, err
	}
	// Read one byte more than fits into a message. If the value fits, first is all of it. Otherwise the rest is still in from.
	first, err := io.ReadAll(io.LimitReader(from, message.MaxValue+1))
	if err != nil {
		return row, err
	}

	st := tc.store
	keyed := st.Key() != nil && !st.InTx(ctx)
	var sum [sha256.Size]byte
	if keyed {
		// The caller has not read the stream, so it may use one idempotency key for two different values. Derive a key that also
		// depends on what was read.
		sum, err = valueSum(ctx, st, first)
		if err != nil {
			return row, err
		}
		st = st.Subkey(string(sum[:]))
	}

	begun := false // the stream can be read only once, so an upload must not start again
	err = st.WithTable(ctx, name, func(s *kv.Schema) error {
		if err := cmp.Or(s.RefuseNamespace(), kv.CheckExpirable(s, ttl)); err != nil {
			return err
		}

		t, kind := s.NewestType()
		st := st
		if keyed && t.IsBytes() {
			st = keyedByBytes(st, first, sum)
		}

		exceedsMessage := len(first) > message.MaxValue
		// The first case that matches decides. What matches none is a value of bytes that is stored whole, after the switch.
		switch {
		case exceedsMessage && !t.IsBytes():
			return message.Errorf(message.InvalidArgument,
				"the value's JSON text is larger than the limit of %d bytes; "+
					"quotes, indentation and escapes count; shorten or split it", message.MaxValue)
		case exceedsMessage && !s.KeyCodec.Content:
			return message.Errorf(message.InvalidArgument,
				"the value is larger than the limit of %d bytes; "+
					"only a table with content keys and values of type bytes accepts larger values", message.MaxValue)
		case !t.IsBytes(): // the stream has JSON, in any supported text encoding
			plain, err := text.Decode(first)
			if err != nil {
				return message.Errorf(message.InvalidArgument, "the value is not valid text: %v", err)
			}
			v, err := t.FromJSON(plain)
			if err != nil {
				return err
			}
			row, err = putValue(ctx, st, s, key, v, kind, ifVersion, ttl)
			return err
		case len(first) > chunkSize(st) && s.KeyCodec.Content: // too large for one chunk; outside tests, that is exceedsMessage
			if begun {
				return message.Errorf(message.Conflict,
					"the definition of table %s changed during the upload; send the value again", name)
			}
			begun = true
			whole := io.MultiReader(bytes.NewReader(first), from)
			row, err = putChunked(ctx, st, s, key, whole, kind, ifVersion) // CheckExpirable has ruled out a TTL
			return err
		}
		row, err = putValue(ctx, st, s, key, first, kind, ifVersion, ttl)
		return err
	})
	return row, err
}

// putChunked uploads a value in chunks, and then stores its manifest. key must be empty or the hash of the value. The steps are:
//
//  1. Read the stream, store each chunk, and hash the whole value. That hash is the value's key.
//  2. Check that no chunk has been lost meanwhile, for example to a restore. The check reads only the probes (tidy.go): the first
//     chunk that the upload has stored in each company, which must still have its version.
//  3. Store the manifest. If the key exists, the same value is already stored, and the key normally keeps its manifest.
//  4. Check the probes again, and remove the manifest if chunks were lost.
//  5. Delete the upload's chunks, unless the key has, or may yet get, its manifest.
//
// An idempotency key adds one concern: all attempts must return the same outcome. Each attempt uploads its own chunks, without
// the idempotency key (idempotency.Unkeyed). The outcome of steps 2 to 4, or the refusal of a chunk, is recorded in the directory
// under the value's hash. A later attempt finds it there after step 1, and returns it.
func putChunked(
	ctx context.Context, st *kv.Store, s *kv.Schema, key string, from io.Reader, kind, ifVersion uint64,
) (row TableRow, err error) {
	if st.InTx(ctx) {
		return row, message.Errorf(message.InvalidArgument,
			"cannot store a value larger than %d bytes inside a transaction; "+
				"store it first, then use its key in the transaction", message.MaxValue)
	}

	// The upload ID begins with the time, from which TableTidy tells the age of a chunk.
	var m manifest
	binary.BigEndian.PutUint64(m.uploadID[:], uint64(time.Now().UnixMilli()))
	if _, err := rand.Read(m.uploadID[8:]); err != nil {
		return row, err
	}

	// Step 5 runs on return. Its errors are ignored, because a Sweeper collects what is left.
	var stored []byte  // the value's stored key; nil until step 1 is complete
	var chunkErr error // why a chunk could not be stored
	probes := probes{}
	defer func() {
		cleanup, cancel := st.WithTimeout(context.WithoutCancel(ctx), rpc.CleanupTimeout)
		defer cancel()
		switch {
		case stored == nil: // no manifest was sent
			_ = deleteChunks(cleanup, st, s, &m)
		case err == nil: // the value may have existed already, with other chunks
			_ = deleteUnreferencedChunks(ctx, st, s, stored, &m)
		case idempotency.IsCertain(err): // the put was refused. After any other error it may still commit, so the chunks stay
			_ = deleteUnreferencedChunks(cleanup, st, s, stored, &m)
		}
	}()

	// Step 1: store the chunks, and hash the whole value on the way.
	valueHash := sha256.New()
	chunk := make([]byte, chunkSize(st))
	for more := true; more; {
		n, err := io.ReadFull(from, chunk)
		more = err == nil
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return row, fmt.Errorf("read the value: %w", err)
		}
		if n == 0 {
			break
		}
		if len(m.chunkHashes) == maxChunks {
			return row, errContentSize
		}

		valueHash.Write(chunk[:n])
		m.size += uint64(n)
		if chunkErr != nil { // store no more chunks, but keep reading, because the refusal is recorded under the value's hash
			continue
		}

		index := len(m.chunkHashes)
		m.chunkHashes = append(m.chunkHashes, sha256.Sum256(chunk[:n]))
		chunkErr = probes.put(ctx, st.Unkeyed(), s, chunkKey(s, &m, index), chunk[:n], kind)
		if message.CodeOf(chunkErr) == message.OutOfMemory && !message.IsNodeFull(chunkErr) {
			// Reword the error, which names a chunk's key that the user has never seen.
			chunkErr = message.Errorf(message.OutOfMemory,
				"the value was not stored: the table's companies ran out of space after %s; "+
					"free some space, or store a smaller value (`companies` shows their usage)",
				message.RoughSize(m.size-uint64(n)))
		}
		if chunkErr != nil {
			// Normally, fail at once. But under an idempotency key, a final refusal must be recorded, unless an earlier attempt
			// has recorded another outcome. Both need the value's hash, so the loop then reads the rest of the stream.
			willRecord := st.Key() != nil && idempotency.IsFinal(chunkErr)
			if !willRecord {
				return row, chunkErr
			}
		}
	}

	sum := tables.Digest(valueHash.Sum(nil))
	if key != "" && key != sum.String() {
		return row, digestMismatchError(sum.String(), key)
	}
	stored, err = s.StoredKey(kv.SpaceKeys, sum[:])
	if err != nil {
		return row, err
	}
	row = TableRow{Key: sum.String(), Type: kind, Size: m.size}

	// Return the outcome that an earlier attempt has recorded, if there is one.
	keyed := st.Subkey(row.Key)
	if version, found, err := idempotency.EarlierResult[uint64](ctx, keyed.Client); found || err != nil {
		row.Version = version
		return row, err
	}

	// Steps 2 to 4. StoreResult runs the function and, under an idempotency key, records its outcome. multistep.Interrupted keeps
	// an error that follows the put of the manifest from claiming that nothing was changed.
	row.Version, err = idempotency.StoreResult(ctx, keyed.Client, func() (version uint64, err error) {
		if chunkErr != nil {
			return 0, chunkErr
		}
		if err := probes.check(ctx, st.Unkeyed(), s); err != nil {
			return 0, err
		}

		if ifVersion != kv.AnyVersion {
			version, err = putManifestIf(ctx, keyed, s, stored, &m, kind, ifVersion)
		} else {
			// putContent stores the manifest only if the key is absent. Otherwise it returns the existing key's version.
			version, err = putContent(ctx, keyed, s, stored, m.encode(), kind|chunkedFlag)
			if err == nil {
				version, err = replaceIncomplete(ctx, st.Unkeyed(), s, stored, &m, version)
				err = multistep.Interrupted(err, multistep.OutcomeUnknown)
			}
		}
		if err != nil {
			return version, err
		}

		err = probes.confirm(ctx, st.Unkeyed(), s, stored, &m) // removes the manifest again if chunks were lost
		return version, multistep.Interrupted(err, multistep.OutcomeUnknown)
	})
	return row, err
}

// replaceIncomplete repairs a value that already existed when the upload m was stored. If the existing manifest lacks some of its
// chunks, m replaces it. That can happen because a recovery or a salvage can lose chunks in one company while their manifest
// survives in another. It returns the key's new version, or the argument version if it changes nothing.
func replaceIncomplete(
	ctx context.Context,
	st *kv.Store,
	s *kv.Schema,
	stored []byte,
	m *manifest,
	version uint64,
) (uint64, error) {
	k, err := st.Get(ctx, s, stored)
	if err != nil {
		return version, err
	}
	chunked := k.Version != 0 && IsChunked(k.Kind) // the Kind of an absent key is not a type number
	fromOtherUpload := chunked && !bytes.Equal(k.Data, m.encode())
	// Generations is 0 in a cluster that was never restored or recovered, and so cannot have lost chunks in this way.
	if !fromOtherUpload || st.CurrentDirectory(ctx).Generations() == 0 {
		return version, nil
	}

	// Count the chunks of the existing manifest.
	old, err := parseManifest(k.Data)
	if err != nil {
		return version, err
	}
	chunks := kv.Range{From: chunkKey(s, &old, 0), Before: chunkKey(s, &old, len(old.chunkHashes))}
	found, err := scanRange(ctx, st, s, chunks, func(message.Row) bool { return true })
	if err != nil || len(found) == len(old.chunkHashes) {
		return version, err
	}

	repaired, err := st.Put(ctx, s, stored, m.encode(), k.Kind, k.Version) // a Sweeper collects the remaining old chunks
	if message.CodeOf(err) == message.Conflict {                           // another client has removed or repaired it
		return version, nil
	}
	return repaired, err
}

// putManifestIf stores a manifest if the key meets the condition ifVersion. Every condition but NoVersion requires that the key
// exists. Its value then has the same hash as the new one, so nothing is written, and only the condition is checked.
func putManifestIf(
	ctx context.Context,
	st *kv.Store,
	s *kv.Schema,
	stored []byte,
	m *manifest,
	kind, ifVersion uint64,
) (uint64, error) {
	if ifVersion == kv.NoVersion {
		return st.Put(ctx, s, stored, m.encode(), kind|chunkedFlag, kv.NoVersion)
	}
	k, err := st.Get(ctx, s, stored)
	if err == nil && !k.Meets(ifVersion) {
		err = kv.VersionConflict(k, ifVersion)
	}
	return k.Version, err
}

func digestMismatchError(is, key string) error {
	return message.Errorf(message.InvalidArgument,
		"the value's SHA-256 is %s, which does not match the key %s; omit the key in a table with content keys",
		is, message.Quote(key))
}

// deleteChunks deletes all chunks of an upload. A put of nil deletes a key.
func deleteChunks(ctx context.Context, st *kv.Store, s *kv.Schema, m *manifest) error {
	for i := range m.chunkHashes {
		if _, err := st.Unkeyed().Put(ctx, s, chunkKey(s, m, i), nil, 0, kv.AnyVersion); err != nil {
			return err
		}
	}
	return nil
}

// TableSave writes a value to w, in the format that TableLoad reads.
func (tc *TableClient) TableSave(ctx context.Context, name, key string, w io.Writer) (row TableRow, err error) {
	return tc.TableSend(ctx, name, key, func(TableRow) {}, w)
}

// TableSend is TableSave for callers that need the value's type and size first: it calls begin with a row that lacks only the value.
// The row's Bytes are not nil if the value is bytes.
func (tc *TableClient) TableSend(
	ctx context.Context,
	name, key string,
	begin func(TableRow),
	w io.Writer,
) (row TableRow, err error) {
	var value []byte
	var valueType *tables.Type
	var schema *kv.Schema
	err = tc.store.WithTable(ctx, name, func(s *kv.Schema) error {
		schema = s
		// A chunked value takes several reads. Make them fail after a restore, because the restored value may have other chunks.
		if s.KeyCodec.Content {
			ctx = multistep.Begin(ctx)
		}
		k, found, err := getRow(ctx, tc.store, s, key)
		if err != nil {
			return err
		}
		valueType, err = s.TypeOf(k.Kind)
		if err != nil {
			return err
		}
		row = found
		value = k.Data
		return nil
	})
	if err != nil {
		return row, err
	}

	if valueType.IsBytes() {
		row.Bytes = []byte{}
	}
	begin(row)

	if row.manifest != nil {
		return row, copyChunks(ctx, tc.store, schema, row.manifest, w)
	}
	if !valueType.IsBytes() {
		value, err = valueType.ToJSON(value)
		if err != nil {
			return row, err
		}
		value = append(value, '\n')
	}
	_, err = w.Write(value)
	return row, err
}

// copyChunks writes the chunks of a value to w, and verifies each against its hash.
func copyChunks(ctx context.Context, st *kv.Store, s *kv.Schema, m *manifest, w io.Writer) error {
	for i, sum := range m.chunkHashes {
		k, err := st.Get(ctx, s, chunkKey(s, m, i))
		switch {
		case err != nil:
			return err
		case k.Version == 0:
			return message.Errorf(message.Missing,
				"the value was removed while it was being read, or a recovery has lost part of it; "+
					"if it is still listed, store it again")
		case sha256.Sum256(k.Data) != sum:
			return message.Errorf(message.Corrupt, "chunk %d of the value is corrupt", i+1)
		}
		if _, err := w.Write(k.Data); err != nil {
			return err
		}
	}
	return nil
}

// deleteUnreferencedChunks deletes the chunks of the upload m, unless m is the manifest under the value's key, stored. It reads
// that key instead of trusting the reply to a put: under an idempotency key, that may be the reply to another attempt, which had
// its own upload.
func deleteUnreferencedChunks(ctx context.Context, st *kv.Store, s *kv.Schema, stored []byte, m *manifest) error {
	k, err := st.ReadKey(ctx, s.CompanyOf(stored), stored)
	if err != nil {
		return err
	}
	referenced := k.Version != 0 && string(k.Data) == string(m.encode())
	if referenced {
		return nil
	}

	err = deleteChunks(ctx, st, s, m)
	if message.CodeOf(err) == message.Missing { // the table was dropped, and its chunks are deleted with it
		return nil
	}
	return err
}
