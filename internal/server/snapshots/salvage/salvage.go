package salvage

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"dmalloc/internal/core/integrity"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/server/registers/quorum/disk"
	"dmalloc/message"
)

// Report describes a salvaged snapshot.
type Report struct {
	Cluster  string
	ID       image.Name
	Bytes    uint64 // of the file
	Parts    []Part // the directory, the companies and the registers
	Warnings []string
}

// Part says what survives of the directory, of a company or of the registers.
type Part struct {
	Name   string
	State  State
	Detail string
}

// State says how much of a part survives.
type State uint8

const (
	Complete State = iota // it has every acknowledged write (SALVAGE3)
	Stale                 // it may lack acknowledged writes
	Missing               // nothing of it survives
)

func (s State) String() string { return [...]string{"complete", "may be stale", "missing"}[s] }

// Worst returns the state of the part that has fared worst.
func (r *Report) Worst() (worst State) {
	for _, p := range r.Parts {
		worst = max(worst, p.State)
	}
	return worst
}

// salvager is the state of one call of Write.
type salvager struct {
	report  Report
	dirs    []*dataDir
	first   string // the data directory from which report.Cluster is known
	closers []io.Closer

	initial   *message.Directory // the cluster's directory as it was at creation
	directory *message.Directory // the newest that survives; a private copy
	index     *owner.Directory   // the state machine of that directory, which has the index of names
	format    int                // the newest data format that was found, or 0 if it is too old to be recorded
	companies []*source          // by ID: the replica that was chosen, and what the survey has found in it

	transactions                         // the outcomes that any company shows
	names        map[string]message.Name // by name, the allocation that keeps it
	tables       []*table                // the tables whose keys have moved between companies
}

// Write writes a snapshot file with all that survives in the data directories of a stopped cluster. now is the time that the
// snapshot records. The error is Busy if a directory is in use, and InvalidArgument if they are not those of one cluster.
func Write(w io.Writer, dirs []string, now time.Time) (*Report, error) {
	report, err := salvage(w, dirs, now)
	if isDamagedMemory(err) {
		return nil, message.Errorf(message.Broken, "a bit has changed in the memory of this process (%v); the data directories are not affected; try again, or use another machine", err)
	}
	return report, err
}

// isDamagedMemory reports whether an error is about a state that has been loaded, and not about its files.
func isDamagedMemory(err error) bool { return errors.As(err, new(*integrity.Damage)) }

// salvage implements Write. Damage in a loaded state ends it, because falling back to another replica could lose writes.
func salvage(w io.Writer, dirs []string, now time.Time) (_ *Report, err error) {
	defer integrity.Catch(&err)
	s := &salvager{transactions: newTransactions(), names: map[string]message.Name{}}
	defer func() {
		for _, c := range s.closers {
			_ = c.Close() // all were opened for reading only
		}
	}()

	if err := s.open(dirs); err != nil {
		return nil, err
	}
	// These are steps 2 to 4 of the package comment. readOrigin computes s.initial, from which loadDirectory starts.
	steps := []func() error{s.readOrigin, s.loadDirectory, s.surveyCompanies, s.settleTables}
	for _, step := range steps {
		if err := step(); err != nil {
			return nil, err
		}
	}
	out := image.NewFileWriter(w, image.Name{}, nil) // a full file, with no base
	return &s.report, s.write(out, now)
}

// write writes the companies, the registers and the manifest, and completes the file.
func (s *salvager) write(out *image.FileWriter, now time.Time) (err error) {
	// record becomes the manifest.
	record := message.SnapshotRecord{
		Version: message.SnapshotVersion,
		Cluster: s.report.Cluster,
		TakenMS: now.UnixMilli(),
	}
	record.Tables = slices.DeleteFunc(slices.Clone(s.directory.Tables), s.wasBeingDropped)
	var images []image.Name               // the root chunk of each company
	for _, src := range s.companies[1:] { // company 0 is the directory
		name, err := s.writeCompany(out, src, &record)
		if err != nil {
			return fmt.Errorf("company %s: %w", src.id, err)
		}
		record.Companies = append(record.Companies, src.id)
		images = append(images, name)
	}
	slices.SortFunc(record.Names, byName)

	if record.Registers, err = s.writeRegisters(out); err != nil {
		return err
	}

	record.Format = s.format
	notes := [...]string{
		Complete: "salvaged",
		Stale:    "salvaged; may be stale",
		Missing:  "salvaged; parts are missing",
	}
	record.Note = notes[s.report.Worst()]
	s.report.ID, err = image.Put(out, past.Piece(record, images)) // the manifest's hash is the snapshot's ID
	if err == nil {
		err = out.End()
	}
	s.report.Bytes = out.Bytes()
	return err
}

// warn adds a warning to the report, unless it is already there.
func (s *salvager) warn(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if !slices.Contains(s.report.Warnings, text) {
		s.report.Warnings = append(s.report.Warnings, text)
	}
}

// describe returns what is wrong with a file, without the advice that is meant for a node that fails to start.
func describe(err error) string {
	if log, ok := errors.AsType[*tanlog.DamageError](err); ok {
		return fmt.Sprintf("%s, at offset %d: %s", log.File, log.Offset, log.Why)
	}
	if registers, ok := errors.AsType[*disk.DamageError](err); ok {
		return fmt.Sprintf("%s, at offset %d: %s", registers.File, registers.Offset, registers.Why)
	}
	return err.Error()
}
