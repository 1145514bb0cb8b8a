package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"dmalloc/client/snapshots"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/launcher"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	snapcmd "dmalloc/repl/snapshots"
)

// openRestore opens the --restore file and validates its header, before any node is started. It returns nil without --restore.
func (f *upFlags) openRestore(s *sessionFlags) (*os.File, error) {
	if f.restore == "" {
		return nil, nil
	}
	if f.data != "" {
		if _, existed, err := launcher.StoredSettings(f.data); err == nil && existed {
			return nil, usage("--restore: %s already contains a heap; to replace it, start without --restore, and run `snap restore %s`", f.data, f.restore)
		}
	}
	commandsOnStdin := s.script == "-" || (s.script == "" && len(s.commands) == 0)
	if f.restore == "-" && commandsOnStdin {
		return nil, usage("--restore -: cannot read a snapshot from standard input, which is in use for commands; pass the commands with -c or -f")
	}

	file, err := openSnapshotFile(f.restore)
	if err != nil || f.restore == "-" {
		return file, err
	}

	// Read the header to validate it, and rewind. Standard input was returned unchecked above, because a pipe cannot be rewound.
	_, err = image.NewFileReader(file)
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		_ = file.Close()
		return nil, exit{exitUsage, fmt.Errorf("--restore %s: %w", f.restore, err)}
	}
	return file, nil
}

// restore loads a snapshot file into a new cluster and restores the heap from it. It does nothing if file is nil.
func (c *runningCluster) restore(ctx context.Context, file *os.File, quiet bool) error {
	if file == nil {
		return nil
	}
	defer file.Close()

	begin := time.Now()
	show := newProgress(os.Stderr, quiet)
	defer show.done()
	loaded, err := c.Heap.LoadSnapshot(ctx, file, func(text string) { show.say("restoring: " + text) })
	if err == nil {
		report := func(format string, args ...any) { show.say("restoring: " + fmt.Sprintf(format, args...)) }
		err = c.restoreInitial(wait.WithProgress(ctx, report), loaded.ID)
	}
	if err == nil {
		err = c.Launcher.Restored() // until this is recorded, a later start refuses the half-restored files
	}
	if err != nil {
		if ctx.Err() != nil {
			err = errors.New("canceled")
		}
		return exit{exitNoCluster, fmt.Errorf("--restore: %w", err)}
	}

	show.done()
	if !quiet {
		// loaded.Size covers only allocations. TotalSize also covers tables and registers, and is nil if there are none or it is unknown.
		size := cmp.Or(snapshots.TotalSize(ctx, c.Heap.KeptSnapshots, loaded.Snapshot, loaded.TableCount), &loaded.Size)
		taken := time.UnixMilli(loaded.TakenMS).Format(time.DateTime)
		allocations := plural.Count(loaded.Allocations, "allocation")
		others := andTables(loaded.TableCount) + andRegisters(loaded.Registers)
		tell("restored snapshot %.8s (taken %s, %s%s, %s) in %.1f s",
			loaded.ID, taken, allocations, others, message.RoughSize(*size), time.Since(begin).Seconds())
	}
	// Say what a snapshot does not contain. This is not progress, so --quiet does not suppress it.
	tell("%s", snapcmd.ExclusionNote(loaded.HasRegisters))
	return nil
}

// restoreInitial restores a snapshot into a new cluster.
//
// Every restore first takes an undo snapshot of the heap that it replaces. Here that heap is empty, so restoreInitial removes the
// undo snapshot, and the name `last` then refers to the restored one. It keeps the undo snapshot if a client has already stored
// something.
func (c *runningCluster) restoreInitial(ctx context.Context, id string) error {
	r, err := c.Heap.Restore(ctx, id)
	if err != nil {
		return err
	}

	before, err := c.Heap.Past(ctx, r.Undo.ID) // opens the undo snapshot for reading
	if err == nil {
		wasEmpty := r.Undo.Allocations == 0 && r.Undo.Registers == 0 && len(before.Record.Tables) == 0
		if wasEmpty {
			err = c.dropFromDisks(ctx, r.Undo.ID)
		} else {
			tell("dmalloc: warning: clients wrote to the cluster before the restore had finished; snapshot %.8s has their data", r.Undo.ID)
		}
	}
	if err != nil { // the restore itself has succeeded
		tell("dmalloc: warning: `last` is the empty heap from before the restore; remove it with `snap rm %.8s`: %v", r.Undo.ID, err)
	}
	return nil
}

const (
	dropWait = 5 * time.Second
	dropPoll = 20 * time.Millisecond
)

// dropFromDisks removes a snapshot and waits up to dropWait until no node has it. Nodes delete it in the background, and
// `dmalloc snap save last --data DIR` would still find it if the cluster stopped at once.
func (c *runningCluster) dropFromDisks(ctx context.Context, id string) error {
	if err := c.Heap.DropSnapshot(ctx, id); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, dropWait)
	defer cancel()
	for ctx.Err() == nil {
		if _, err := c.Heap.Past(ctx, id); err != nil { // the snapshot can no longer be opened
			break
		}
		time.Sleep(dropPoll)
	}
	return nil
}
