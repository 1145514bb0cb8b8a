package snapshots

import (
	"context"
	"io"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:    []repl.Verb{snapVerb()},
		Groups:   map[string][]string{"snapshots": {"snap ls restore save load"}},
		Complete: map[string]func(repl.Completion) []string{"SNAPSHOT": repl.OfferFromDirectory(snapshotIDs)},
		Files: map[string]repl.FileUse{
			"snap save":    repl.FileSafe | repl.FileStdout,
			"snap load":    repl.FileSafe | repl.FileStdin,
			"snap restore": repl.FileSafe | repl.FileStdin,
		},
		Values: map[string]string{
			"SNAPSHOT": "a snapshot id as listed by `snap ls`, a prefix of one, or `last` for the one that this shell most recently took or loaded, or else the newest",
			"--since": "save incrementally, omitting the data in this base snapshot. The file can be loaded only into a cluster " +
				"that has the base",
			"NOTE":      "a description of the snapshot",
			"--keep":    "the number of scheduled snapshots to retain",
			"--from":    "only the keys from FROM on",
			"--limit":   "list at most COUNT keys, 100 by default",
			"--to":      "also write each scheduled snapshot as a file, on the host of every node",
			"DIR":       "an absolute path on the nodes' hosts",
			"off":       "cancel the schedule",
			"--without": "omit these companies. Such a partial snapshot cannot be restored",
			"COMPANIES": "comma-separated company numbers, as in 3,4, or the word registers",
		},
	}
}

// Heap is what these commands need of a cluster, in addition to repl.Heap.
type Heap interface {
	// SnapWithout omits companies, such as those without a majority.
	SnapWithout(ctx context.Context, note string, without ...message.CompanyID) (client.CreatedSnapshot, error)
	// KeptSnapshots lists the snapshots, in the order taken or loaded.
	KeptSnapshots(ctx context.Context) ([]client.KeptSnapshot, error)
	// FindSnapshot returns the snapshot whose ID starts with begin, which may also be "last".
	FindSnapshot(ctx context.Context, begin string) (message.Snapshot, error)
	DropSnapshot(ctx context.Context, id string) error
	// Past opens a snapshot, which can be read until ctx ends.
	Past(ctx context.Context, id string) (*client.Past, error)
	Restore(ctx context.Context, id string) (client.Restored, error)
	Schedule(ctx context.Context, s message.Schedule) error
	CheckSnapshot(ctx context.Context, id string) (client.SnapshotCheck, error)
	// SaveSnapshot writes a snapshot file. If since is not empty, the file needs that snapshot as its base.
	SaveSnapshot(ctx context.Context, w io.Writer, id, since string, progress func(string)) (client.SnapFile, error)
	LoadSnapshot(ctx context.Context, r io.Reader, progress func(string)) (client.SnapFile, error)
}

// heap returns the shell's cluster, with the methods that this package needs.
func heap(s *repl.Shell) Heap { return s.Options.Heap.(Heap) }
