package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/internal/core/chain"
	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/message"
)

// verified is what verify says of a file, as JSON.
type verified struct {
	File        string   `json:"file"`
	OK          bool     `json:"ok"`
	ID          string   `json:"id,omitempty"`
	Taken       string   `json:"taken,omitempty"`
	Note        string   `json:"note,omitempty"`
	Since       string   `json:"since,omitempty"` // the snapshot without which the file is of no use
	Cluster     string   `json:"cluster,omitempty"`
	Allocations uint64   `json:"allocations"`
	Size        uint64   `json:"size"`
	Companies   int      `json:"companies"`
	Pieces      int      `json:"pieces"`
	Bytes       uint64   `json:"bytes"`
	Error       *refusal `json:"error,omitempty"`
}

type refusal struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

// verifyCommand reads a file from beginning to end.
func verifyCommand() *cobra.Command {
	var output, keys, data string
	cmd := &cobra.Command{
		Use:   "verify FILE [--keys FILE]",
		Short: "check a snapshot's file, a receipt, or evidence against a liar, without a cluster",
		Long: `verify reads all of a file that ` + "`snap save`" + ` wrote, and compares every piece with its checksum. It says what is in the file,
or what is wrong with it.

For a receipt, it checks that the operation is in a log that enough nodes have signed. --keys names the file that
` + "`keys FILE`" + ` wrote: keep it where the people who run the cluster cannot change it. That file lists the nodes and says how
many must sign, which is 2 with three replicas. Any of the listed nodes count, whether or not they own the receipt's company.
Signatures of unknown keys are ignored.

Of evidence that ` + "`reg evidence`" + ` wrote it checks that a replica's signatures contradict each other. With --keys it also checks
that they are those of the node that is accused.

- is standard input. The exit status is 0 if the file is whole and true, and 1 if not.`,
		Example: "  dmalloc verify heap.snap\n  zstd -dc heap.snap.zst | dmalloc verify -\n" +
			"  dmalloc verify hello.tlog-proof --keys keys.txt\n  dmalloc verify hello.tlog-proof --keys keys.txt --data hello.txt",
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if output != "table" && output != "json" {
				return usage("-o %s: use table or json", output)
			}
			f, err := openSnapshotFile(args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			name := args[0]
			if name == "-" {
				name = "standard input"
			}
			said, text, err := check(f, name, keys, data)
			var e exit
			switch {
			case errors.As(err, &e):
				return err
			case output == "json":
				fmt.Printf("%s\n", message.JSON(said))
				if err != nil {
					return exit{status: exitFailed}
				}
			case err != nil:
				return exit{exitFailed, fmt.Errorf("%s: %w", name, err)}
			default:
				fmt.Print(text)
			}
			return nil
		},
	}
	cmd.Flags().StringVarP(&output, "output", "o", "table", "how the answer is printed: table or json")
	pathVar(cmd.Flags(), &keys, "keys", "", "of a receipt or of evidence: the file with the cluster's keys")
	pathVar(cmd.Flags(), &data, "data", "", "of a receipt: the file whose bytes should have been written")
	return cmd
}

// check finds out what a file is, and what it is worth: for JSON and for people. An exit says that it was asked wrongly.
func check(f io.Reader, name, keys, data string) (said any, text string, err error) {
	r := bufio.NewReader(f)
	begin, _ := r.Peek(128)
	if isReceipt(begin) {
		p, shown, err := prove(r, name, keys, data)
		if err != nil {
			p.Error = &refusal{message.CodeOf(err).String(), err.Error()}
			return p, "", err
		}
		return p, p.text(shown), nil
	}
	if isEvidence(r) && data == "" {
		c, err := convict(r, name, keys)
		if err != nil {
			c.Error = &refusal{message.CodeOf(err).String(), err.Error()}
			return c, "", err
		}
		return c, c.text(), nil
	}
	if keys != "" || data != "" {
		return nil, "", usage("%s is no receipt, and --keys and --data are for receipts: they begin with %s", name, chain.Title)
	}
	v, err := verify(r, name)
	if err != nil {
		return v, "", err
	}
	return v, v.text(), nil
}

// openSnapshotFile opens a file, or standard input for -.
func openSnapshotFile(name string) (*os.File, error) {
	if name == "-" {
		if columns(os.Stdin) > 0 {
			return nil, usage("standard input is a terminal, and a snapshot cannot be typed; name a file, or use a pipe")
		}
		return os.Stdin, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, exit{exitUsage, err}
	}
	if info, err := f.Stat(); err == nil && info.IsDir() {
		_ = f.Close()
		return nil, usage("%s is a directory; name a file that `snap save` wrote, or use dmalloc snap ls --data %s", name, name)
	}
	return f, nil
}

func verify(r io.Reader, name string) (verified, error) {
	v := verified{File: name}
	f, err := past.ReadFile(r, nil, func(image.Name, image.Piece) error { return nil })
	if err != nil {
		v.Error = &refusal{message.CodeOf(err).String(), err.Error()}
		return v, err
	}
	v.OK, v.ID, v.Note, v.Cluster, v.Pieces, v.Bytes = true, f.ID.String(), f.Record.Note, f.Record.Cluster, f.Pieces, f.Bytes
	v.Taken = time.UnixMilli(f.Record.TakenMS).UTC().Format(time.RFC3339)
	v.Allocations, v.Size, v.Companies = f.Sum()
	if f.Base != nil {
		v.Since = f.Base.String()
	}
	return v, nil
}

func (v verified) text() string {
	taken, _ := time.Parse(time.RFC3339, v.Taken)
	s := fmt.Sprintf("%s is whole: snapshot %.8s of %s", v.File, v.ID, taken.Local().Format(time.DateTime))
	if v.Note != "" {
		s += ", " + message.Quote(v.Note)
	}
	what := count(int(v.Allocations), "allocation", "allocations") + ", " + message.RoughSize(v.Size) + " in " + count(v.Companies, "company", "companies")
	if v.Since == "" {
		return fmt.Sprintf("%s\nit has %s; the file has %s\n", s, what, message.RoughSize(v.Bytes))
	}
	return fmt.Sprintf("%s\nit has only what changed since snapshot %.8s, which must be loaded first: %s, in %s\n", s, v.Since, count(v.Companies, "company", "companies"), message.RoughSize(v.Bytes))
}
