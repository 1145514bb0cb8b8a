package tables

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/table"
	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// A value by content that is too large for one is stored in pieces, each under the number of its upload and its place:
//
//	TABLE/pieces/UPLOAD/0 ... TABLE/pieces/UPLOAD/n    first
//	TABLE/keys/SHA-256 of the whole ──▶ manifest       when all are there
//
// An upload is one client's, so what is removed has all its pieces to itself. Of one that broke off only pieces stay: see TableTidy.
const (
	inPieces   = 1 << 16 // in the type of such a value
	uploadSize = 16      // its beginning in milliseconds since 1970, and 8 random bytes
	// abandoned is how old the pieces are, without a value that they belong to, that TableTidy removes.
	abandoned = time.Hour
)

// manifest is what is stored of a value in pieces: upload, size, and each piece's SHA-256.
type manifest struct {
	upload [uploadSize]byte
	size   uint64
	sums   []table.Digest
}

func (m *manifest) encode() []byte {
	b := binary.BigEndian.AppendUint64(m.upload[:], m.size)
	for _, s := range m.sums {
		b = append(b, s[:]...)
	}
	return b
}

func parseManifest(b []byte) (m manifest, err error) {
	if len(b) < uploadSize+8 || (len(b)-uploadSize-8)%sha256.Size != 0 {
		return m, message.Errorf(message.Corrupt, "the list of a value's pieces is damaged")
	}
	b = b[copy(m.upload[:], b):]
	m.size, b = binary.BigEndian.Uint64(b), b[8:]
	for ; len(b) > 0; b = b[sha256.Size:] {
		m.sums = append(m.sums, table.Digest(b[:sha256.Size]))
	}
	return m, nil
}

func chunkKey(s *kv.Schema, m *manifest, i int) []byte {
	return binary.BigEndian.AppendUint32(append(append([]byte(s.Prefix), kv.SpaceChunks), m.upload[:]...), uint32(i))
}

// mostPieces is how many fit into a manifest.
const mostPieces = (message.MaxValue - uploadSize - 8) / sha256.Size

// MaxContentSize is the size limit of a value of type bytes in a table with keys by content.
const MaxContentSize = mostPieces * message.MaxValue

var errContentSize = message.Errorf(message.InvalidArgument, "the value has more than %s, which is the limit; nothing was stored; split it", message.SizeText(MaxContentSize))

// checkFileSize refuses a file that is too large before any of it is uploaded. Other readers do not know their size.
func checkFileSize(from io.Reader) error {
	if f, ok := from.(fs.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > MaxContentSize {
			return errContentSize
		}
	}
	return nil
}

// TableLoad is TablePut for a value as a file has it: bytes as they are if that is the type of the values, otherwise JSON. With keys
// by content and values of type bytes it may have up to 31 GB.
func (tc *TableClient) TableLoad(ctx context.Context, name, key string, from io.Reader, when uint64) (row TableRow, err error) {
	if err := checkFileSize(from); err != nil {
		return row, err
	}
	first, err := io.ReadAll(io.LimitReader(from, message.MaxValue+1))
	if err != nil {
		return row, err
	}
	st := tc.store
	if st.Key() != nil && !st.InTx(ctx) { // the caller has not seen the value, so its id cannot tell two values apart
		sum := sha256.Sum256(first)
		st = idempotency.Subkey(st, string(sum[:]))
	}
	begun := false // then the rest of the value is read, and nothing is done twice
	err = st.WithTable(ctx, name, func(s *kv.Schema) error {
		if err := s.RefuseNamespace(); err != nil {
			return err
		}
		t, kind := s.NewestType()
		switch {
		case len(first) > message.MaxValue && !t.IsBytes():
			return message.Errorf(message.InvalidArgument, "the value's JSON text has more than %d bytes, which is the limit; send it without indentation and \\u escapes, or split it", message.MaxValue)
		case len(first) > message.MaxValue && !s.KeyCodec.Content:
			return message.Errorf(message.InvalidArgument, "the value has more than %d bytes, the most that is possible; only a table with keys by content and values of type bytes takes larger ones", message.MaxValue)
		case !t.IsBytes():
			plain, err := text.Decode(first)
			if err != nil {
				return message.Errorf(message.InvalidArgument, "the value is no text: %v", err)
			}
			v, err := t.FromJSON(plain)
			if err != nil {
				return err
			}
			row, err = putValue(ctx, st, s, key, v, kind, when)
			return err
		case len(first) > message.MaxValue:
			if begun {
				return message.Errorf(message.Conflict, "the table %s has changed while the value was read; send it again", name)
			}
			begun = true
			row, err = upload(ctx, st, s, key, io.MultiReader(bytes.NewReader(first), from), kind, when)
			return err
		}
		row, err = putValue(ctx, st, s, key, first, kind, when)
		return err
	})
	return row, err
}

// upload stores a value in pieces.
func upload(ctx context.Context, st *kv.Store, s *kv.Schema, key string, from io.Reader, kind, when uint64) (row TableRow, err error) {
	if st.InTx(ctx) {
		return row, message.Errorf(message.InvalidArgument, "a value of more than %d bytes cannot be stored in a transaction; store it before, and its key in the transaction", message.MaxValue)
	}
	var m manifest
	binary.BigEndian.PutUint64(m.upload[:], uint64(time.Now().UnixMilli()))
	if _, err := rand.Read(m.upload[8:]); err != nil {
		return row, err
	}
	var full []byte // the key, once the whole value is read
	var refused error
	defer func() {
		again, cancel := context.WithTimeout(context.WithoutCancel(ctx), rpc.CleanupTimeout)
		defer cancel()
		switch { // TableTidy removes what stays
		case full == nil:
			_ = dropUpload(again, st, s, &m)
		case err == nil:
			_ = dropUnusedUpload(ctx, st, s, full, &m)
		case idempotency.IsFinal(err): // otherwise the manifest may still be committed
			_ = dropUnusedUpload(again, st, s, full, &m)
		}
	}()
	whole, piece := sha256.New(), make([]byte, message.MaxValue)
	for more := true; more; {
		n, err := io.ReadFull(from, piece)
		if more = err == nil; err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return row, fmt.Errorf("read the value: %w", err)
		}
		if n == 0 {
			break
		}
		if len(m.sums) == mostPieces {
			return row, errContentSize
		}
		whole.Write(piece[:n])
		m.size += uint64(n)
		if refused != nil { // only the value's hash tells whether this is a repetition
			continue
		}
		m.sums = append(m.sums, sha256.Sum256(piece[:n]))
		_, refused = idempotency.Unkeyed(st).Put(ctx, s, chunkKey(s, &m, len(m.sums)-1), piece[:n], kind, kv.AnyVersion)
		if message.CodeOf(refused) == message.OutOfMemory { // the refusal names a piece, whose key the user has never seen
			refused = message.Errorf(message.OutOfMemory, "the value was not stored: the table's companies were full after %s of it; "+
				"free space, or store a smaller value; `companies` shows their usage", message.RoughSize(m.size-uint64(n)))
		}
		if refused != nil && (!idempotency.CanPin(st) || !idempotency.IsFinal(refused)) {
			return row, refused
		}
	}
	sum := table.Digest(whole.Sum(nil))
	if key != "" && key != sum.String() {
		return row, wrongDigest(sum.String(), key)
	}
	if full, err = s.StoredKey(kv.SpaceKeys, sum[:]); err != nil {
		return row, err
	}
	row = TableRow{Key: sum.String(), Type: kind, Size: m.size}
	k, found := idempotency.Subkey(st, row.Key), false
	if idempotency.CanPin(k) {
		if row.Version, found, err = idempotency.Recall[uint64](ctx, k, idempotency.ResultLabel); found || err != nil {
			return row, err
		}
	}
	row.Version, err = idempotency.Pin(ctx, k, idempotency.ResultLabel, func() (uint64, error) {
		if refused != nil {
			return 0, refused
		}
		if when != kv.AnyVersion {
			return putPiecesIf(ctx, k, s, full, &m, kind, when)
		}
		return putContent(ctx, k, s, full, m.encode(), kind|inPieces)
	})
	return row, err
}

// putPiecesIf is putContent with a condition. An existing value is equal to the new one, so it stays, with its pieces.
func putPiecesIf(ctx context.Context, st *kv.Store, s *kv.Schema, full []byte, m *manifest, kind, when uint64) (uint64, error) {
	if when == kv.NoVersion {
		return st.Put(ctx, s, full, m.encode(), kind|inPieces, kv.NoVersion)
	}
	k, err := st.Get(ctx, s, full)
	if err == nil && !k.Meets(when) {
		err = kv.VersionConflict(k.Version, when)
	}
	return k.Version, err
}

func wrongDigest(is, key string) error {
	return message.Errorf(message.InvalidArgument, "the value has the key %s, not %s; in a table with keys by content leave the key out", is, message.Quote(key))
}

func dropUpload(ctx context.Context, st *kv.Store, s *kv.Schema, m *manifest) error {
	for i := range m.sums {
		if _, err := idempotency.Unkeyed(st).Put(ctx, s, chunkKey(s, m, i), nil, 0, kv.AnyVersion); err != nil {
			return err
		}
	}
	return nil
}

// TableSave writes a value to w as a file has it: see TableLoad.
func (tc *TableClient) TableSave(ctx context.Context, name, key string, w io.Writer) (row TableRow, err error) {
	return tc.TableSend(ctx, name, key, func(TableRow) {}, w)
}

// TableSend is TableSave for callers that need the value's type and size first: it calls begin with a row that lacks only the value.
// The row's Bytes are not nil if the value is bytes.
func (tc *TableClient) TableSend(ctx context.Context, name, key string, begin func(TableRow), w io.Writer) (row TableRow, err error) {
	var value []byte
	var t *table.Type
	var in *kv.Schema
	err = tc.store.WithTable(ctx, name, func(s *kv.Schema) error {
		in = s
		k, found, err := lookUp(ctx, tc.store, s, key)
		if err != nil {
			return err
		}
		if t, err = s.TypeOf(k.Kind); err != nil {
			return err
		}
		row, value = found, k.Data
		return nil
	})
	if err != nil {
		return row, err
	}
	if t.IsBytes() {
		row.Bytes = []byte{}
	}
	begin(row)
	if row.parts != nil {
		return row, savePieces(ctx, tc.store, in, row.parts, w)
	}
	if !t.IsBytes() {
		if value, err = t.ToJSON(value); err != nil {
			return row, err
		}
		value = append(value, '\n')
	}
	_, err = w.Write(value)
	return row, err
}

func savePieces(ctx context.Context, st *kv.Store, s *kv.Schema, m *manifest, w io.Writer) error {
	for i, sum := range m.sums {
		k, err := st.Get(ctx, s, chunkKey(s, m, i))
		switch {
		case err != nil:
			return err
		case k.Version == 0:
			return message.Errorf(message.Missing, "the value was removed while it was read")
		case sha256.Sum256(k.Data) != sum:
			return message.Errorf(message.Corrupt, "piece %d of the value is damaged", i+1)
		}
		if _, err := w.Write(k.Data); err != nil {
			return err
		}
	}
	return nil
}

// TableTidy removes what uploads have left in a table that broke off more than an hour ago, and says how many pieces that were.
func (tc *TableClient) TableTidy(ctx context.Context, name string) (gone int, err error) {
	err = tc.store.WithTable(ctx, name, func(s *kv.Schema) error {
		used := map[[uploadSize]byte]bool{}
		old := uint64(time.Now().Add(-abandoned).UnixMilli())
		rows, err := tc.store.ScanSpace(ctx, s, kv.SpaceChunks)
		if err != nil || len(rows) == 0 {
			return err
		}
		keys, err := tc.store.ScanSpace(ctx, s, kv.SpaceKeys) // behind the pieces: one that has got its value since is old enough to be in it
		if err != nil {
			return err
		}
		for _, r := range keys {
			if r.Kind&inPieces == 0 {
				continue
			}
			k, err := tc.store.Get(ctx, s, r.Key)
			if err != nil {
				return err
			}
			if m, err := parseManifest(k.Data); err == nil {
				used[m.upload] = true
			}
		}
		for _, r := range rows {
			upload := [uploadSize]byte(r.Key[len(s.Prefix)+1:])
			if used[upload] || binary.BigEndian.Uint64(upload[:]) > old {
				continue
			}
			if _, err := tc.store.Put(ctx, s, r.Key, nil, 0, kv.AnyVersion); err != nil {
				return err
			}
			gone++
		}
		return nil
	})
	return gone, err
}

// dropUnusedUpload removes the pieces of an upload, unless the key refers to them. A remembered answer does not tell: it may be
// about the upload of another attempt.
func dropUnusedUpload(ctx context.Context, st *kv.Store, s *kv.Schema, full []byte, m *manifest) error {
	k, err := st.ReadKey(ctx, s.CompanyOf(full), full)
	if err != nil || k.Version != 0 && string(k.Data) == string(m.encode()) {
		return err
	}
	if err := dropUpload(ctx, st, s, m); message.CodeOf(err) != message.Missing { // otherwise they go with the table
		return err
	}
	return nil
}
