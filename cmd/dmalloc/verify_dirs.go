package main

import (
	"fmt"
	"io"
	"os"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/internal/server/snapshots"
	"dmalloc/message"
	"dmalloc/repl"
)

// snapCommand reaches the snapshots of a cluster that does not run, and perhaps never will again.
func snapCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snap ls|save --data DIR",
		Short: "take snapshots out of the directories of a cluster that is down",
		Long: `snap reads the snapshots that nodes have on their disks, without starting them: after a disaster they may be all
that is left. DIR is what ` + "`dmalloc up --data`" + ` had. If the nodes were on several hosts, copy their directories to one, and
give --data once for each. Nothing is written to DIR, so it may be mounted read-only.

Of a cluster that is up, the shell's command snap does this and more:
  dmalloc shell --connect HOST:PORT -c 'snap save last heap.snap'`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("dmalloc snap has ls and save, not %s; the shell has more subcommands, which this lists: dmalloc shell -c 'h snap'", message.Quote(args[0]))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(snapListCommand(), snapSaveCommand())
	return cmd
}

// albums opens the directories of the flag --data.
func albums(dirs []string) (*snapshots.Offline, error) {
	if len(dirs) == 0 {
		return nil, usage("give --data DIR, the directory of a cluster that is down; for one that is up: dmalloc shell --connect HOST:PORT -c 'snap ls'")
	}
	for i := range dirs {
		if err := (*path)(&dirs[i]).Set(dirs[i]); err != nil {
			return nil, exit{exitUsage, err}
		}
	}
	a, err := snapshots.OpenOffline(dirs, func(err error) { tell("dmalloc: warning: %v", err) })
	if err != nil {
		return nil, exit{exitFailed, err}
	}
	return a, nil
}

const dataDirsUsage = "the directory of a cluster that is down; may be given several times"

func snapListCommand() *cobra.Command {
	var dirs []string
	cmd := &cobra.Command{
		Use:   "ls --data DIR",
		Short: "list the snapshots that the nodes of a dead cluster have",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			a, err := albums(dirs)
			if err != nil {
				return err
			}
			defer a.Close()
			w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "snapshot\ttaken\tcompanies\tnote")
			for _, n := range a.Snapshots() {
				r := a.Record(n)
				fmt.Fprintf(w, "%.8s\t%s\t%d\t%s\n", n, time.UnixMilli(r.TakenMS).Format(time.DateTime), len(r.Companies), printableNote(r.Note))
			}
			return w.Flush()
		},
	}
	cmd.Flags().StringArrayVar(&dirs, "data", nil, dataDirsUsage)
	return cmd
}

// printableNote keeps a note from moving the cursor of a terminal.
func printableNote(note string) string {
	if q := message.Quote(note); len(q) != len(note)+2 {
		return q
	}
	return note
}

func snapSaveCommand() *cobra.Command {
	var dirs []string
	var since string
	cmd := &cobra.Command{
		Use:     "save ID FILE --data DIR",
		Short:   "write a snapshot of a dead cluster into a file",
		Long:    "save writes a snapshot into a file, which `dmalloc up --restore FILE` and `snap load FILE` read. The ID `last` means the newest snapshot. - is standard output.",
		Example: "  dmalloc snap save 3f9a heap.snap --data /srv/heap\n  dmalloc snap save 3f9a - --data /srv/heap | zstd > heap.snap.zst",
		Args:    cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			a, err := albums(dirs)
			if err != nil {
				return err
			}
			defer a.Close()
			if err := saveDead(a, args[0], since, args[1]); err != nil {
				return exit{exitFailed, err}
			}
			tell("%s", repl.SnapshotExcludes)
			return nil
		},
	}
	cmd.Flags().StringArrayVar(&dirs, "data", nil, dataDirsUsage)
	cmd.Flags().StringVar(&since, "since", "", "leave out what this snapshot has: the file can only be loaded where that is")
	return cmd
}

// saveDead writes a snapshot into a file, or to standard output for -.
func saveDead(a *snapshots.Offline, id, since, file string) error {
	n, err := a.Find(id)
	if err != nil {
		return err
	}
	var base image.Name
	var known image.Names
	if since != "" {
		if base, err = a.Find(since); err != nil {
			return err
		}
		if base == n {
			return message.Errorf(message.InvalidArgument, "--since %s is the same snapshot; name an earlier one", since)
		}
		if known, err = image.AllNames(a, base); err != nil {
			return err
		}
	}
	var size uint64
	write := func(w io.Writer) error {
		out := image.NewFileWriter(w, base, known)
		h, err := past.Open(a, n)
		if err != nil {
			return err
		}
		for company, part := range h.Images() {
			if err := image.Keep(out, a, part); err != nil {
				return fmt.Errorf("company %s: %w", company, err)
			}
		}
		if err = image.Keep(out, a, n); err == nil {
			err = out.End()
		}
		size = out.Bytes()
		return err
	}
	if file == "-" {
		if err := repl.CheckSnapshotOutput(os.Stdout, os.Stderr); err != nil {
			return err
		}
		return write(os.Stdout)
	}
	err = repl.ReplacePrivateFile(file, write)
	if err == nil {
		fmt.Printf("saved %.8s in %s: %s\n", n, file, message.RoughSize(size))
	}
	return err
}
