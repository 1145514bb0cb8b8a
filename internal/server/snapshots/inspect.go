package snapshots

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// StoreReport describes the snapshot store of one stopped node.
type StoreReport struct {
	Dir       string
	Bytes     uint64 // size on disk
	Snapshots int
	Read      int    // snapshots whose local chunks were all verified
	Damaged   int    // number of damaged chunks
	Err       string // why the store could not be read
	Broken    bool   // Err is due to a corrupt index
	Busy      bool   // a running node uses the store
}

// Inspect verifies the snapshot stores of all nodes in a data directory, the newest snapshot of each first, until ctx
// ends. It writes nothing.
func Inspect(ctx context.Context, dir string) (all []StoreReport) {
	for _, d := range findStores(dir) {
		report := StoreReport{Dir: d}
		if err := report.inspect(ctx); err != nil {
			report.Err, _, _ = strings.Cut(err.Error(), "\n") // the first line
			report.Broken = message.CodeOf(err) == message.Corrupt
		}
		// The findings are unreliable if a node is changing the files. Check last, because it may have started in the meantime.
		if chunkstore.InUse(d) {
			report = StoreReport{Dir: d, Bytes: report.Bytes, Busy: true}
		}
		all = append(all, report)
	}
	return all
}

// findStores finds the snapshot stores in dir, which is the data directory of one node, or of a cluster with a subdirectory for
// each node. It includes a path that it has no permission to examine, so that opening the store reports the reason.
func findStores(dir string) (found []string) {
	homes := []string{dir}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "node-") {
			homes = append(homes, filepath.Join(dir, e.Name()))
		}
	}

	for _, home := range homes {
		path := filepath.Join(home, storeDir)
		if _, err := os.Stat(path); err == nil || errors.Is(err, fs.ErrPermission) {
			found = append(found, path)
		}
	}
	return found
}

// inspect fills in the report for the store in report.Dir.
func (report *StoreReport) inspect(ctx context.Context) error {
	files, err := os.ReadDir(report.Dir)
	if err != nil {
		return err
	}
	for _, f := range files {
		if info, err := f.Info(); err == nil {
			report.Bytes += uint64(info.Size())
		}
	}

	if chunkstore.InUse(report.Dir) {
		return nil // Inspect reports the store as busy
	}
	s, err := chunkstore.Open(chunkstore.Config{Dir: report.Dir, ReadOnly: true})
	if err != nil {
		return err
	}
	defer s.Close()
	labels, err := s.Labels()
	if err != nil {
		return err
	}
	labels = keepWithPrefix(labels, snapshotPrefix)
	slices.SortFunc(labels, func(x, y chunkstore.Label) int { // newest first
		return cmp.Compare(takenMS(y)-takenMS(x), 0)
	})
	report.Snapshots = len(labels)

	for _, l := range labels {
		// Check reads the label's chunks, and calls the function for each damaged one.
		_, err := s.Check(ctx, l.Name, func(image.Name) error {
			report.Damaged++
			return nil
		})
		if ctx.Err() != nil {
			return nil // time is up; report.Read says how far the inspection got
		}
		if err != nil {
			return err
		}
		report.Read++
	}
	return nil
}

// takenMS returns when a label's snapshot was taken, or 0 if its manifest cannot be parsed.
func takenMS(l chunkstore.Label) int64 {
	r, _, err := past.Parse(manifestChunk(l.Value))
	if err != nil {
		return 0
	}
	return r.TakenMS
}
