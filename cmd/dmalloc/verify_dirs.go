package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/server/snapshots"
	"dmalloc/message"
	"dmalloc/repl"
	snapcmd "dmalloc/repl/snapshots"
)

// This file implements `dmalloc snap`, which works on the data directories of a stopped cluster. Nodes store a snapshot as a tree of
// chunks. An image.Name is the hash of a chunk, and the name of a snapshot is that of its root chunk.

// snapCommand reads the snapshots of a stopped cluster, which may be unable to start again.
func snapCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snap ls|save|salvage --data DIR",
		Short: "export the snapshots or the current data of a stopped cluster",
		Long: `Read heap snapshots, or make a new one, directly from the nodes' files, without starting the nodes. Use this for disaster recovery,
when the cluster can no longer start.

DIR is the directory that was passed to ` + "`dmalloc up --data`" + `. If the nodes ran on several hosts, copy their data
directories to one host and repeat --data for each. DIR is never modified, so it can be mounted read-only.

For a running cluster, use the shell's snap command instead:

  dmalloc shell --connect HOST:PORT -c 'snap save last heap.snap'`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("unknown subcommand %s: `dmalloc snap` supports ls, save and salvage; the shell's snap command has more (run `dmalloc shell -c 'h snap'`)", message.Quote(args[0]))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(snapListCommand(), snapSaveCommand(), snapSalvageCommand())
	return cmd
}

// expandDataDirs checks that there are --data directories, and expands ~ in them.
func expandDataDirs(dirs []string) error {
	if len(dirs) == 0 {
		return usage("--data DIR is required: specify the data directory of a stopped cluster; for a running cluster, use `dmalloc shell --connect HOST:PORT -c 'snap ls'`")
	}
	for i := range dirs {
		if err := (*flags.Path)(&dirs[i]).Set(dirs[i]); err != nil {
			return exit{exitUsage, err}
		}
	}
	return nil
}

// openSnapshotStores opens the snapshot stores in the --data directories.
func openSnapshotStores(dirs []string) (*snapshots.Offline, error) {
	if err := expandDataDirs(dirs); err != nil {
		return nil, err
	}
	stores, err := snapshots.OpenOffline(dirs, func(err error) { tell("dmalloc: warning: %v", err) })
	if err != nil {
		return nil, exit{exitFailed, err}
	}
	return stores, nil
}

const dataDirsUsage = "data directory of a stopped cluster; repeatable"

// snapListCommand lists the snapshots of a stopped cluster.
func snapListCommand() *cobra.Command {
	var dirs []string
	cmd := &cobra.Command{
		Use:   "ls --data DIR",
		Short: "list the snapshots in a stopped cluster's data directory",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			stores, err := openSnapshotStores(dirs)
			if err != nil {
				return err
			}
			defer stores.Close()

			w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "snapshot\ttaken\tcompanies\tregisters\tnote")
			for _, name := range stores.Snapshots() {
				r := stores.Record(name)
				note := printableNote(r.Note) + andTables(message.CountTables(r.Tables))
				note = strings.TrimPrefix(note, ", ") // andTables starts with a comma, which is out of place after an empty note
				taken := time.UnixMilli(r.TakenMS).Format(time.DateTime)
				fmt.Fprintf(w, "%.8s\t%s\t%d\t%d\t%s\n", name, taken, len(r.Companies), r.RegisterCount(), note)
			}
			return w.Flush()
		},
	}
	cmd.Flags().StringArrayVar(&dirs, "data", nil, dataDirsUsage)
	return cmd
}

// printableNote quotes a note that contains special characters, so that it cannot control the terminal.
func printableNote(note string) string {
	if q := message.Quote(note); len(q) != len(note)+2 { // quoting has done more than add the two quotation marks
		return q
	}
	return note
}

// snapSaveCommand writes one snapshot of a stopped cluster to a file.
func snapSaveCommand() *cobra.Command {
	var dirs []string
	var since string
	cmd := &cobra.Command{
		Use:     "save ID FILE --data DIR",
		Short:   "export a snapshot from a stopped cluster's data directory",
		Long:    "Write a heap snapshot to FILE, for use with `dmalloc up --restore FILE` or `snap restore FILE`.\nThe ID `last` selects the newest snapshot. If FILE is -, the snapshot is written to standard output.",
		Example: "  dmalloc snap save 3f9a heap.snap --data /srv/heap\n  dmalloc snap save 3f9a - --data /srv/heap | zstd > heap.snap.zst",
		Args:    cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			stores, err := openSnapshotStores(dirs)
			if err != nil {
				return err
			}
			defer stores.Close()

			name, err := stores.Find(args[0])
			if err == nil {
				err = exportSnapshot(stores, name, since, args[1])
			}
			if err != nil {
				return exit{exitFailed, err}
			}
			tell("%s", snapcmd.ExclusionNote(stores.Record(name).Registers != nil)) // what a snapshot does not contain
			return nil
		},
	}

	cmd.Flags().StringArrayVar(&dirs, "data", nil, dataDirsUsage)
	cmd.Flags().StringVar(&since, "since", "", "write only the changes since this snapshot, which must be present wherever the file is loaded")
	return cmd
}

// exportSnapshot exports a snapshot to a file, or to standard output for -.
func exportSnapshot(stores *snapshots.Offline, name image.Name, since, file string) (err error) {
	// An incremental file leaves out the chunks of its base.
	var base image.Name
	var known image.Names
	if since != "" {
		base, err = stores.Find(since)
		if err != nil {
			return err
		}
		if base == name {
			return message.Errorf(message.InvalidArgument, "--since %s is the snapshot being saved; specify an earlier one", since)
		}
		known, err = image.AllNames(stores, base)
		if err != nil {
			return err
		}
	}

	var size uint64
	write := func(w io.Writer) error {
		out := image.NewFileWriter(w, base, known)
		heap, err := past.Open(stores, name)
		if err != nil {
			return err
		}
		// Copy the chunks of each part (a company, or the registers), so that an error can name the part. The copy of the
		// snapshot's root then adds only the chunks that are still missing.
		for company, part := range heap.Parts() {
			if err := image.Copy(out, stores, part); err != nil {
				return fmt.Errorf("%s: %w", past.PartName(company), err)
			}
		}

		err = image.Copy(out, stores, name)
		if err == nil {
			err = out.End()
		}
		size = out.Bytes()
		return err
	}

	err = repl.ReplacePrivateFile(file, write)
	if err == nil && !repl.IsStdout(file) {
		fmt.Printf("saved %.8s to %s: %s\n", name, file, message.RoughSize(size))
	}
	return err
}

// reportStream returns where a command that has written a file reports it: standard output, unless the file went there.
func reportStream(file string) io.Writer {
	if repl.IsStdout(file) {
		return os.Stderr
	}
	return os.Stdout
}
