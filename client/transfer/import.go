package transfer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables"
	"dmalloc/internal/core/tables/tablefile"
	"dmalloc/internal/sys/spool"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

type (
	// Question is the error of a file that can be read in more than one way. It names the option that resolves it.
	Question = tablefile.Question
	// Choice is a possible answer to a Question.
	Choice = tablefile.Choice
	// Reading is what an import has decided about its file.
	Reading = tablefile.Reading
)

// RowNumber in ImportOptions.Key numbers the rows from 1, for a file in which no column is unique.
const RowNumber = tablefile.RowNumber

// ImportOptions configures an import. The zero value is valid, and detects how the file is written.
type ImportOptions struct {
	Create   bool     // if the table does not exist, create it with types that fit the file
	Key      []string // the columns that hold the key, if they do not have the table's names for it, or RowNumber
	Decimal  string   // the decimal mark of numbers in CSV: "point" or "comma"
	Encoding string   // the encoding of a file that is not UTF-8, such as "windows-1252"
	Expires  string   // the column that holds deadlines, or "none"

	Delimiter string   // "comma", "semicolon", "tab", "pipe", "space" or a character
	Quote     string   // "double", "single", "backslash" (double quotes, with \" inside them), "escape" (PostgreSQL's text format) or "none"
	Header    string   // the number of the header's line, such as "1", or "none"
	Comment   string   // the text with which comment lines begin, or "none"
	Null      []string // the cells that mean a missing value, such as "NA"

	// Ask returns the value of the option that a question names. Without it, the import fails with the question.
	Ask      func(*Question) (string, error)
	Timeout  time.Duration // how long each step may wait for the cluster; the default is 30 s
	Progress func(string)  // receives reports of progress; calls do not overlap
}

// Imported describes an import.
type Imported struct {
	Keys      uint64         `json:"keys"`              // the keys or documents that were written
	Expired   uint64         `json:"expired"`           // the rows that were skipped because their deadline had passed
	Skipped   uint64         `json:"skipped"`           // the lines that are neither rows nor the header: titles, comments and blank lines
	Converted uint64         `json:"converted"`         // the cells that were not stored as they are written, such as 1,000 or a null marker
	Reading   Reading        `json:"reading,omitzero"`  // zero for an empty file
	Created   *message.Table `json:"created,omitempty"` // the table, if the import created it
	Notes     []string       `json:"notes,omitempty"`   // why lines were skipped and cells converted, and what else may surprise

	// Replaced is how many of the keys existed just before they were written. It is -1 if the result is that of an earlier import
	// with the same idempotency key, by a version that did not count them.
	Replaced int64 `json:"replaced"`
}

// ImportTable sets keys of a table, or documents of a namespace, to the rows of a CSV or JSON Lines file. Other keys stay as they are.
//
// It checks the whole file first, through a temporary file, and changes nothing if a row is invalid. The writes are not one
// transaction: after a failure, at least the returned number of keys have been written, and importing the file again completes the
// rest. Under an idempotency key (client.Heap.Idempotent), a repetition writes only the rows that no earlier attempt has written.
// TooOld means that a restore or a recovery has stopped the import, or that the repetition cannot tell which rows those are.
//
// ImportTable refuses a transaction or a snapshot.
func (tc TransferClient) ImportTable(
	ctx context.Context,
	name string,
	r io.Reader,
	o ImportOptions,
) (Imported, error) {
	switch {
	case tc.store.InTx(ctx):
		return Imported{}, message.Errorf(message.InvalidArgument,
			"cannot import inside a transaction; import before it begins or after it ends")
	case scope.Snapshot(ctx) != nil:
		return Imported{}, scope.ErrSnapshot
	}

	o.Timeout = cmp.Or(o.Timeout, defaultTimeout)
	o.Progress = orIgnore(o.Progress)
	im := &importer{
		TransferClient: tc,
		ctx:            ctx,
		name:           name,
		options:        o,
		source:         source{ctx: ctx, progress: o.Progress},
		file: tablefile.Options{
			Encoding:  o.Encoding,
			Decimal:   o.Decimal,
			Expires:   o.Expires,
			Delimiter: o.Delimiter,
			Quote:     o.Quote,
			Header:    o.Header,
			Comment:   o.Comment,
		},
	}
	// The sorter and the copy of the input share one limit of temporary disk space.
	im.sorter.Account = spool.NewAccount(ctx)
	im.source.copy.Account = im.sorter.Account
	defer im.source.copy.Close()
	defer im.sorter.Close()

	// An empty list counts as an option that was not given, so leave it nil.
	if len(o.Key) > 0 {
		im.file.Key = o.Key
	}
	if len(o.Null) > 0 {
		im.file.Null = o.Null
	}
	if err := im.file.Check(); err != nil {
		return Imported{}, err
	}

	if tc.store.Key() != nil {
		return im.runIdempotent(r)
	}
	if err := im.findTable(); err != nil { // fail before a long upload
		return Imported{}, err
	}
	if err := im.source.open(r); err != nil {
		return Imported{}, im.unchanged(err)
	}
	return im.run()
}

// importer is the state of one import, which has these steps:
//
//  1. findTable looks up the table.
//  2. check reads the whole file, and puts the encoded rows into sorter. If it ends with a Question, checkWithAnswers adds the
//     answer to file, and checks again from the beginning.
//  3. prepare creates the table if necessary. Nothing is changed in the cluster before this step.
//  4. write (write.go) sends the rows of sorter to the cluster, as makePlan (plan.go) decides.
//
// run performs steps 2 to 4. Under an idempotency key, runIdempotent first looks for the result of an earlier attempt.
type importer struct {
	TransferClient
	ctx     context.Context
	name    string
	options ImportOptions
	file    tablefile.Options // how to read the file: the user's options, and the answers to questions so far
	source  source            // the input, which its method pass reads from the beginning as often as needed

	keyed      *kv.Store          // has the import's idempotency key; nil if there is none
	schema     *kv.Schema         // nil until the table exists
	definition message.Table      // of the table to create
	planned    *message.Directory // the directory that schema was taken from; it tells which restores preceded the import
	capacity   uint64             // of the whole heap, in bytes

	// Set by check, which starts them afresh in each pass. prepare and write then add to result.
	sorter    spool.Sorter // holds the encoded rows
	rows      uint64       // the number of distinct keys in sorter
	stored    uint64       // about how many bytes of the heap the rows will take
	deadlines bool         // some row has a deadline
	rowsHash  []byte       // of the sorted rows; only under an idempotency key
	result    Imported
}

// recorded is the stored result of an import with an idempotency key. It is valid until the next restore or recovery.
type recorded struct {
	Imported
	Generations uint64 `json:"generations"` // Directory.Generations at the import; every restore or recovery increases it
	Counted     bool   `json:"counted"`     // Replaced is known; a result that was stored by an old release lacks it
}

// imported returns the result for the caller.
func (r recorded) imported() Imported {
	if !r.Counted && r.Keys > 0 {
		r.Replaced = -1
	}
	return r.Imported
}

// runIdempotent performs an import that has an idempotency key. It returns the recorded result of an earlier attempt if there is
// one, and otherwise runs the import and records its result. Only a success is recorded. A retry after a failure sends all
// rows again, and the companies recognize those that they have written.
func (im *importer) runIdempotent(r io.Reader) (Imported, error) {
	// The result is recorded under the table's name and the file's hash.
	sum := sha256.New()
	err := im.source.open(r)
	if err == nil {
		_, err = io.Copy(sum, im.source.pass("reading the file"))
	}
	if err != nil {
		return Imported{}, im.unchanged(err)
	}

	keyed := im.store.Subkey(fmt.Sprintf("import %q %x", im.name, sum.Sum(nil)))
	ctx, cancel := im.step()
	defer cancel()
	result, found, err := idempotency.EarlierResult[recorded](ctx, keyed.Client)
	if found && err == nil {
		// An earlier attempt has succeeded. Read the current directory, to see whether a restore or a recovery has followed it.
		im.planned, err = keyed.Decided(ctx)
		if err == nil && im.planned.Generations() != result.Generations {
			return Imported{}, message.Errorf(message.TooOld,
				"the import with this idempotency key has succeeded, but a later restore or recovery may have removed its rows; "+
					"nothing was changed; check the data, and import the file with a new key")
		}
	}
	if found || err != nil {
		return result.imported(), err
	}

	im.keyed = keyed
	if err := im.findTable(); err != nil {
		return Imported{}, err
	}
	if err := im.refuseIfDropped(); err != nil {
		return Imported{}, err
	}
	result.Imported, err = im.run()
	if err != nil {
		return result.Imported, err
	}

	ctx, cancel = im.step()
	defer cancel()
	result.Generations = im.planned.Generations()
	result.Counted = true
	// Store the result. If a concurrent attempt has stored its own first, StoreResult returns that one.
	result, err = idempotency.StoreResult(ctx, keyed.Client, func() (recorded, error) { return result, nil })
	return result.imported(), err
}

// step returns the context for one request to the cluster.
func (im *importer) step() (context.Context, context.CancelFunc) {
	return wait.WithIdleTimeout(im.ctx, im.options.Timeout)
}

// findTable looks up the table and the heap's capacity. If the table does not exist, it checks that the import may create it.
func (im *importer) findTable() error {
	d, err := im.catalog(im.ctx, im.options.Timeout)
	if err != nil {
		return err
	}
	for _, c := range d.Companies {
		im.capacity += c.Capacity
	}

	switch {
	case d.Table(im.name) != nil:
		if err := im.useTable(d); err != nil {
			return err
		}
		return im.schema.CheckWritable()
	case !message.IsName(im.name):
		return message.Errorf(message.InvalidArgument,
			"invalid table name %s: use up to %d ASCII letters, digits, - and _, starting with a letter",
			message.Quote(im.name), message.MaxNameLen)
	case !im.options.Create:
		return message.Errorf(message.Missing,
			"table %s does not exist; create it with `kv table`, or use the option \"create\" to derive it from the file",
			message.Quote(im.name))
	}
	return nil
}

// useTable takes the schema from d. From now on, a restore stops the import.
func (im *importer) useTable(d *message.Directory) (err error) {
	im.ctx = multistep.At(im.ctx, d)
	im.planned = d
	im.schema, err = im.store.FindAny(d, im.name)
	return err
}

// run checks the whole file (TRANSFER2), prepares the table, and writes the rows.
func (im *importer) run() (Imported, error) {
	if err := im.checkWithAnswers(); err != nil {
		return Imported{}, im.unchanged(err)
	}

	// Creating and spreading the table are safe to repeat, so they do not use the idempotency key.
	im.store = im.store.Unkeyed()
	if err := im.prepare(); err != nil {
		return Imported{}, err
	}

	err := im.write()
	if message.CodeOf(err) == message.TooOld { // the number of rows that remain written is unknown
		return Imported{}, err
	}
	if err != nil {
		return im.result, im.incomplete(spoolError(im.sorter.Account, err))
	}
	return im.result, nil
}

// unchangedError is a failure before the first write.
type unchangedError struct{ error }

// unchanged wraps err so that it says that nothing was imported.
func (im *importer) unchanged(err error) error {
	return unchangedError{spoolError(im.sorter.Account, err)}
}

func (e unchangedError) Error() string { return "nothing was imported: " + e.error.Error() }
func (e unchangedError) Unwrap() error { return e.error }

// checkWithAnswers checks the file, and checks it again after each question that gets an answer. It fails with the question if
// the answer changes no option.
func (im *importer) checkWithAnswers() error {
	for {
		err := im.check()
		var q *Question
		if !errors.As(err, &q) {
			return err
		}
		answerable := q.Evident != "" || im.options.Ask != nil
		if !answerable {
			return err
		}

		// An evident answer is one that the rest of the file proves, so the user is not asked.
		answer := q.Evident
		if answer == "" {
			answer, err = im.options.Ask(q)
			if err != nil {
				return err
			}
		}
		answered := q.Answer(im.file, answer)
		if reflect.DeepEqual(answered, im.file) {
			return q
		}
		im.file = answered
	}
}

// check reads and validates the whole file, and fills the sorter with the encoded rows.
func (im *importer) check() error {
	// Discard what an earlier pass has collected before it ended with a question.
	im.sorter.Close()
	im.rows = 0
	im.stored = 0
	im.deadlines = false
	im.result = Imported{}
	file, err := tablefile.Open(im.source.pass, im.file)
	if err != nil {
		return err
	}
	schema, err := im.fileSchema(file)
	if err != nil {
		return err
	}

	var head []byte
	var size uint64
	report, err := file.Read(schema, func(r tablefile.Row) error {
		if r.Deadline > message.LastDeadline {
			lastYear := time.UnixMilli(message.LastDeadline).UTC().Year() - 1
			return message.Errorf(message.InvalidArgument,
				"line %d: the deadline is after the year %d; leave it empty if the key should not expire", r.Line, lastYear)
		}
		if r.Deadline != 0 && schema.Key.Content {
			return message.Errorf(message.InvalidArgument,
				"line %d: the keys of a content-addressed table cannot expire; remove the deadline", r.Line)
		}
		size += uint64(len(r.Key) + len(r.Value))
		// A document is stored in another form than its JSON, so the size of its row proves nothing.
		if size > im.capacity && !schema.Type.IsDocument() {
			return message.Errorf(message.OutOfMemory,
				"line %d: the rows up to here exceed the heap's capacity of %s; add nodes, or give them more memory",
				r.Line, message.RoughSize(im.capacity))
		}

		im.stored += company.StoredSize(r.Key, uint64(len(r.Value))) + message.TableID
		im.deadlines = im.deadlines || r.Deadline != 0
		head = appendHead(head[:0], r) // the deadline and the position in the file, which sortedRow decodes again
		return im.sorter.Add(r.Key, head, r.Value)
	})
	if err != nil {
		return err
	}

	im.result = Imported{
		Skipped:   report.Skipped,
		Converted: report.Converted,
		Reading:   report.Reading,
		Notes:     report.Notes,
	}
	if size == 0 {
		im.result.Notes = append(im.result.Notes, "the file has no rows")
	}
	return im.findDuplicates(file, schema.Key)
}

// fileSchema returns the table's schema, or infers one if the table does not exist yet.
func (im *importer) fileSchema(file *tablefile.File) (s tablefile.Schema, err error) {
	if im.schema != nil {
		return fileSchema(im.schema), nil
	}
	d, err := file.Infer()
	if err != nil {
		return s, err
	}
	im.definition = message.Table{Name: im.name, Key: d.Keys, Types: []json.RawMessage{d.Type}}
	s.Key, err = tables.ParseKey(d.Keys)
	if err == nil {
		s.Type, err = tables.ParseType(d.Type)
	}
	return s, err
}

// findDuplicates counts the distinct keys, and reports the first line that repeats a key. In a content-addressed table such a
// line also repeats the value, and does no harm.
func (im *importer) findDuplicates(file *tablefile.File, key tables.Key) error {
	var previous tablefile.Row  // the first row that has the current key
	var duplicate tablefile.Row // the earliest row in the file that repeats a key
	var originalLine int        // the line that duplicate repeats; 0 if there is no duplicate
	var p pacer                 // says when it is time to check for cancellation

	im.options.Progress("looking for duplicate keys")
	// The sorter returns the rows in key order, so those with the same key follow each other.
	sum := sha256.New()
	var lengths []byte
	err := im.sorter.Each(func(k, value []byte) error {
		if im.keyed != nil {
			lengths = binary.AppendUvarint(binary.AppendUvarint(lengths[:0], uint64(len(k))), uint64(len(value)))
			sum.Write(lengths)
			sum.Write(k)
			sum.Write(value)
		}
		switch r := sortedRow(k, value); {
		case im.rows == 0 || !bytes.Equal(k, previous.Key): // a new key
			previous.Key = append(previous.Key[:0], k...)
			previous.Line = r.Line
			im.rows++
		case !key.Content && (originalLine == 0 || r.Line < duplicate.Line): // a duplicate, and the earliest so far
			duplicate = tablefile.Row{Key: bytes.Clone(k), Line: r.Line, Column: r.Column}
			originalLine = previous.Line
		}
		if p.due(len(value)) {
			return stopped(im.ctx)
		}
		return nil
	})
	im.rowsHash = sum.Sum(nil)
	if err != nil || originalLine == 0 {
		return err
	}

	text, _ := key.Text(duplicate.Key)
	position := tablefile.Position(duplicate.Line, duplicate.Column)
	problem := fmt.Sprintf("%s: the key %s also appears on line %d", position, message.Quote(text), originalLine)
	if im.schema == nil { // the key was only inferred, so offer others
		return file.KeyQuestion(problem)
	}
	advice := "remove one of the two rows"
	if im.schema.Pager == nil { // a table; the key of a namespace cannot be chosen
		advice = `name the columns that tell the rows apart with the option "key", ` +
			`in a new table if the key needs more columns, or ` + advice
	}
	return message.Errorf(message.InvalidArgument, "%s; %s", problem, advice)
}

// prepare creates the table, or makes room for the rows in an existing one.
func (im *importer) prepare() error {
	ctx, cancel := im.step()
	defer cancel()

	// A packed table starts in only the companies that are already in use. If the rows are too large for one company, spread an
	// existing table over all companies first, and do not pack a new one.
	if im.schema != nil {
		if im.outgrows() {
			im.spread()
		}
		return nil
	}

	pack := !im.outgrows()
	t, err := im.store.MakeTable(ctx, im.definition, pack)
	if err != nil {
		return fmt.Errorf("cannot create table %s: %w", im.name, err)
	}
	im.result.Created = &t
	return im.useTable(im.store.Directory())
}
