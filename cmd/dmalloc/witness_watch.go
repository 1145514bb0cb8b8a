package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/gofrs/flock"
	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/sys/atomicfile"
	"dmalloc/message"
	"dmalloc/repl"
)

// A witness remembers the last checkpoint of each company's receipt log, which is the log's size and root hash as signed by
// nodes. It adds its own signature to (cosigns) a new checkpoint only if that extends the last one. A fork is a pair of
// checkpoints that cannot both belong to one log.

// receiptLogs is the part of client.Heap that a witness uses. Checkpoint returns the signed size and root hash of a company's log.
// Leaf returns one entry of the log, with the proof that it is in the tree of the given size. Continues returns the proof that
// the tree of the given size extends the one of size old.
type receiptLogs interface {
	Directory(ctx context.Context) (*message.Directory, error)
	Keys(ctx context.Context) ([]byte, error)
	Checkpoint(ctx context.Context, c message.CompanyID) ([]byte, error)
	Leaf(
		ctx context.Context,
		c message.CompanyID,
		generation uint64,
		size, index int64,
	) ([]byte, tlog.RecordProof, error)
	Continues(ctx context.Context, c message.CompanyID, generation uint64, size, old int64) (tlog.TreeProof, error)
}

// chainSource adapts receiptLogs to the interface that package translog queries.
type chainSource struct {
	ctx  context.Context
	heap receiptLogs
}

func (a chainSource) Checkpoint(c message.CompanyID) ([]byte, error) {
	return a.heap.Checkpoint(a.ctx, c)
}

func (a chainSource) Leaf(of translog.Origin, size, index int64) ([]byte, tlog.RecordProof, error) {
	return a.heap.Leaf(a.ctx, of.Company, of.Generation, size, index)
}

func (a chainSource) Continues(of translog.Origin, size, old int64) (tlog.TreeProof, error) {
	return a.heap.Continues(a.ctx, of.Company, of.Generation, size, old)
}

// witnessRunner is the state of a running witness.
type witnessRunner struct {
	file    string // the state file
	output  string
	timeout time.Duration
	heap    receiptLogs
	keys    *translog.Keys    // from --keys; nil if not given
	witness *translog.Witness // nil until begin, if there is no state file yet
	forks   int               // how many forks of a history were found
}

// open locks the state file against other witnesses, and loads it if it exists. keys is the path from --keys, or "".
func (w *witnessRunner) open(keys string) (unlock func(), err error) {
	if keys != "" {
		w.keys, err = readKeys(keys)
		if err != nil {
			return nil, err
		}
	}

	lock := flock.New(w.file + ".lock")
	locked, err := lock.TryLock()
	if err != nil {
		return nil, exit{exitUsage, err}
	}
	if !locked {
		return nil, usage("%s is in use by another witness; each witness needs its own state file", w.file)
	}
	unlock = func() { _ = lock.Close() }

	b, err := os.ReadFile(w.file)
	if err == nil {
		w.witness, err = translog.ParseWitness(b)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist): // the first run; begin creates the witness
		return unlock, nil
	case err != nil:
		unlock()
		return nil, exit{exitFailed, fmt.Errorf("%s: %w; a witness started with a new state file cannot detect earlier tampering", w.file, err)}
	case w.keys != nil && w.keys.Cluster != w.witness.Keys.Cluster:
		unlock()
		return nil, usage("%s contains the keys of cluster %s, but %s belongs to cluster %s; each cluster needs its own state file",
			keys, w.keys.Cluster, w.file, w.witness.Keys.Cluster)
	case w.keys != nil: // --keys replaces the stored keys, because nodes' keys can change
		w.witness.Keys = w.keys
	}
	return unlock, nil
}

// begin creates a new witness, unless open has loaded one.
func (w *witnessRunner) begin(ctx context.Context, name string) error {
	if w.witness != nil {
		return nil
	}
	if w.keys == nil {
		ctx, cancel := context.WithTimeout(ctx, w.timeout)
		defer cancel()
		b, err := w.heap.Keys(ctx)
		if err == nil {
			w.keys, err = translog.ParseKeys(b)
		}
		if err != nil {
			return exit{exitFailed, err}
		}
		tell("dmalloc: warning: trusting the keys that cluster %s reports; pass --keys FILE to use known keys instead", w.keys.Cluster)
	}

	if name == "" {
		host, _ := os.Hostname()
		name = "witness/" + strings.Join(strings.Fields(host), "-")
	}
	// The witness's signing key is derived from this seed.
	seed := make([]byte, translog.SeedSize)
	rand.Read(seed)
	var err error
	w.witness, err = translog.NewWitness(name, seed, w.keys)
	if err != nil {
		return exit{exitUsage, err}
	}
	tell("dmalloc: created a new witness; its public key, for use in key files: %s", w.witness.Public())
	return w.save()
}

func (w *witnessRunner) save() error {
	if err := repl.ReplacePrivateFile(w.file, atomicfile.Bytes(w.witness.Text())); err != nil {
		return exit{exitUsage, fmt.Errorf("save the witness state: %w", err)}
	}
	return nil
}

// round checks every company, and reports whether all checks succeeded.
func (w *witnessRunner) round(ctx context.Context) bool {
	listing, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	d, err := w.heap.Directory(listing)
	if err != nil {
		directory := checkpointResult{Company: 0}
		return w.reportFailure(directory, fmt.Errorf("cannot list the companies, so none was checked: %w", err))
	}

	good := true
	for i := range d.Companies {
		if !w.checkCompany(ctx, d.Companies[i].ID) {
			good = false
		}
	}
	return good
}

// checkCompany cosigns a company's latest checkpoint if that extends the last one, and reports whether the check succeeded.
func (w *witnessRunner) checkCompany(ctx context.Context, c message.CompanyID) bool {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	result := checkpointResult{Company: c}
	last, _ := w.witness.Last(c)
	if last != nil {
		result.Before = last.Size
	}

	// Look fetches the newest checkpoint, verifies that it extends the last one, and cosigns it.
	signed, err := w.witness.Look(c, chainSource{ctx, w.heap}, time.Now())
	if message.CodeOf(err) == message.Missing && last == nil {
		return true // the company has no receipts yet
	}
	if err != nil {
		return w.reportFailure(result, err)
	}
	if last != nil && *last == signed.Checkpoint {
		return true // nothing has changed, so there is nothing to save or print
	}

	// Save the state before anybody sees the signature. A witness that forgot a checkpoint could later sign a conflicting one.
	if err := w.save(); err != nil {
		return w.reportFailure(result, err)
	}
	latest, text := w.witness.Last(c)
	result.OK = true
	result.Origin = latest.Origin.String()
	result.Size = latest.Size
	result.Root = latest.Root.String()
	result.Signed = string(text)
	w.print(result)
	return true
}

// compare reports whether a receipt or a signed checkpoint belongs to the witnessed history.
func (w *witnessRunner) compare(ctx context.Context, file string) bool {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	result := checkpointResult{File: file}
	b, err := os.ReadFile(file)
	if err != nil {
		return w.reportFailure(result, err)
	}
	signed, err := translog.SignedIn(b) // the signed checkpoint that the file contains
	if err != nil {
		return w.reportFailure(result, err)
	}

	s, err := w.witness.Compare(signed, chainSource{ctx, w.heap})
	if s != nil {
		result.Company = s.Origin.Company
		result.Origin = s.Origin.String()
		result.Size = s.Size
		result.Root = s.Root.String()
	}
	if err != nil {
		return w.reportFailure(result, err)
	}
	result.OK = true
	w.print(result)
	return true
}

func (w *witnessRunner) print(s checkpointResult) {
	if w.output == "json" {
		fmt.Printf("%s\n", message.JSON(s))
		return
	}
	fmt.Println(s.text())
}

// reportFailure reports why a check failed, and returns false, which the caller passes on as its own result. A fork is reported with
// both signed checkpoints, as evidence that cannot be repudiated. Unless the output is JSON, they are also saved in a file.
func (w *witnessRunner) reportFailure(s checkpointResult, err error) bool {
	s.Error = newJSONError(err)
	var f *translog.Fork
	if errors.As(err, &f) {
		w.forks++
		s.Seen = string(f.Seen)   // the checkpoint that the witness had signed
		s.Shown = string(f.Shown) // the conflicting one
	}
	if w.output == "json" {
		w.print(s)
		return false
	}

	about := "company " + s.Company.String()
	if s.File != "" {
		about = s.File
	}
	tell("dmalloc: %s: %v", about, err)
	if f != nil {
		evidence := w.file + ".company-" + s.Company.String() + ".fork"
		text := fmt.Sprintf("Checkpoint that the witness signed:\n\n%s\nConflicting checkpoint:\n\n%s", f.Seen, f.Shown)
		fmt.Fprintf(os.Stderr, "\n%s\n", text)
		if saveErr := saveEvidence(evidence, err.Error()+"\n\n"+text); saveErr != nil {
			tell("dmalloc: the checkpoints were not saved: %v; keep this output as evidence", saveErr)
		} else {
			tell("Both checkpoints are saved in %s. Keep that file as evidence.", evidence)
		}
	}
	return false
}

// saveEvidence makes sure that a file contains text. It never replaces the evidence of an earlier fork.
func saveEvidence(file, text string) error {
	old, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return repl.ReplacePrivateFile(file, atomicfile.Bytes([]byte(text)))
	}
	if err == nil && string(old) != text {
		return fmt.Errorf("%s already contains other evidence", file)
	}
	return err
}
