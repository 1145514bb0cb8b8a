package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/message"
	"dmalloc/repl"
)

// snapshotResult is the JSON result of verifying a snapshot file.
type snapshotResult struct {
	File        string     `json:"file"`
	OK          bool       `json:"ok"`
	ID          string     `json:"id,omitempty"`
	Taken       string     `json:"taken,omitempty"`
	Note        string     `json:"note,omitempty"`
	Since       string     `json:"since,omitempty"` // the base of an incremental snapshot
	Cluster     string     `json:"cluster,omitempty"`
	Allocations uint64     `json:"allocations"`
	Size        uint64     `json:"size"`
	TotalSize   *uint64    `json:"total_size,omitempty"` // Size plus the values of tables and registers; nil if unknown
	Companies   int        `json:"companies"`
	Registers   uint64     `json:"registers"`
	Pieces      int        `json:"pieces"` // the number of chunks in the file
	Bytes       uint64     `json:"bytes"`  // the size of the file, whereas Size is that of the allocations
	Error       *jsonError `json:"error,omitempty"`

	Tables     []tableSummary `json:"tables,omitempty"`
	Namespaces []tableSummary `json:"namespaces,omitempty"`
}

// tableSummary describes a table or a namespace in a snapshot file.
type tableSummary struct {
	Name  string  `json:"name"`
	Count *uint64 `json:"count,omitempty"` // of its keys or documents; nil if the file does not show it
	// Key and Type are the types of a table's keys and values, as `kv table` takes them.
	Key  string          `json:"key,omitempty"`
	Type json.RawMessage `json:"type,omitempty"`
}

// jsonError is an error in a JSON result.
type jsonError struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

func newJSONError(err error) *jsonError {
	return &jsonError{Code: message.CodeOf(err).String(), Message: err.Error()}
}

// verifyCommand verifies a snapshot file, a receipt or evidence, without a cluster.
func verifyCommand() *cobra.Command {
	var output, keys, data string
	cmd := &cobra.Command{
		Use:   "verify FILE [--keys FILE]",
		Short: "verify a snapshot file, a receipt, or evidence against a replica, offline",
		Long: `Verify a file without a cluster. The file type is detected automatically. If FILE is -, standard input is read.

For a snapshot file written by ` + "`snap save`" + `, check every chunk against its checksum, and print a summary of the
contents or a description of the damage.

For a receipt, check that the operation is included in a log signed by enough nodes. --keys names the file written
by ` + "`keys FILE`" + `; store it where the cluster's operators cannot modify it. That file lists the nodes and the number
of signatures required, which is 2 with three replicas. A signature from any listed node counts, whether or not
the node owns the receipt's company. Signatures from unknown keys are ignored.

For evidence written by ` + "`reg evidence`" + `, check that a replica signed contradictory statements. With --keys, also
check that the signatures belong to the accused node.

The exit status is 0 if the file is valid, and 1 if it is not.`,
		Example: "  dmalloc verify heap.snap\n  zstd -dc heap.snap.zst | dmalloc verify -\n" +
			"  dmalloc verify hello.tlog-proof --keys keys.txt\n  dmalloc verify hello.tlog-proof --keys keys.txt --data hello.txt",
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if output != "table" && output != "json" {
				return usage("invalid -o %s: expected table or json", output)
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

			result, text, err := verifyFile(f, name, keys, data)
			var e exit
			switch {
			case errors.As(err, &e): // a usage error, not a verdict on the file
				return err
			case output == "json":
				fmt.Printf("%s\n", message.JSON(result))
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

	cmd.Flags().StringVarP(&output, "output", "o", "table", "output format: table or json")
	flags.PathVar(cmd.Flags(), &keys, "keys", "", "for a receipt or evidence: file with the cluster's public keys")
	flags.PathVar(cmd.Flags(), &data, "data", "", "for a receipt: file with the data that the operation should have written")
	return cmd
}

// verifyFile detects the type of a file and verifies it. It returns the result as a JSON value and as text. An error of type exit
// is a usage error. name is used only in the results; keys and data are the paths from --keys and --data, or "".
func verifyFile(f io.Reader, name, keys, data string) (result any, text string, err error) {
	r := bufio.NewReader(f)
	begin, _ := r.Peek(128) // a shorter file yields what it has
	if isReceipt(begin) {
		p, shown, err := verifyReceipt(r, name, keys, data)
		if err != nil {
			p.Error = newJSONError(err)
			return p, "", err
		}
		return p, p.text(shown), nil
	}

	// --data does not apply to evidence. With that flag, evidence gets the usage error below.
	if isEvidence(r) && data == "" {
		c, err := verifyEvidence(r, name, keys)
		if err != nil {
			c.Error = newJSONError(err)
			return c, "", err
		}
		return c, c.text(), nil
	}

	if keys != "" || data != "" {
		return nil, "", usage("%s is not a receipt, so --keys and --data do not apply; a receipt starts with %s", name, translog.Title)
	}
	v, err := verifySnapshot(r, name)
	if err != nil {
		return v, "", err
	}
	return v, v.text(), nil
}

// openSnapshotFile opens a file, or standard input for -.
func openSnapshotFile(name string) (*os.File, error) {
	if name == "-" {
		if columns(os.Stdin) > 0 { // only a terminal has a width
			return nil, usage("cannot read a snapshot from a terminal; specify a file or use a pipe")
		}
		return os.Stdin, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, exit{exitUsage, err}
	}
	if info, err := f.Stat(); err == nil && info.IsDir() {
		_ = f.Close()
		return nil, usage("%s is a directory; specify a file written by `snap save`, or run `dmalloc snap ls --data %s`", name, name)
	}
	return f, nil
}

// verifySnapshot reads a whole snapshot file, which checks every chunk, and summarizes it.
func verifySnapshot(r io.Reader, name string) (snapshotResult, error) {
	v := snapshotResult{File: name}
	var census past.Census                       // counts the keys of each table while the chunks pass by
	f, err := past.ReadFile(r, nil, census.Take) // f.Record is the snapshot's manifest
	if err != nil {
		v.Error = newJSONError(err)
		return v, err
	}

	v.OK = true
	v.ID = f.ID.String()
	v.Note = f.Record.Note
	v.Cluster = f.Record.Cluster
	v.Pieces = f.Pieces
	v.Bytes = f.Bytes
	v.Taken = time.UnixMilli(f.Record.TakenMS).UTC().Format(time.RFC3339)
	v.Allocations, v.Size, v.Companies = f.Sum()
	v.Registers = f.Record.RegisterCount()
	if f.Base != nil { // the file is incremental
		v.Since = f.Base.String()
	}

	// keys has the number of keys in each table, and valueBytes is the size of their values. keys is nil if the file does not
	// show them, because it is incremental or in an old format.
	keys, valueBytes := census.Keys(f)
	if f.Record.Registers != nil {
		valueBytes += f.Record.Registers.Size
	}
	if keys != nil {
		v.TotalSize = new(v.Size + valueBytes)
	}

	for _, t := range f.Record.Tables {
		if slices.Contains(census.Dropped, t.ID) { // the table was being dropped when the snapshot was taken
			continue
		}
		s := tableSummary{Name: t.Name}
		if keys != nil {
			s.Count = new(keys[t.ID])
		}
		if t.Pager == nil { // only a namespace has a pager, so this is an ordinary table
			s.Key = t.Key
			if len(t.Types) > 0 {
				s.Type = t.Types[len(t.Types)-1] // the newest value type
			}
			v.Tables = append(v.Tables, s)
		} else {
			v.Namespaces = append(v.Namespaces, s)
		}
	}
	return v, nil
}

// tableLines returns a line for each table, or for each namespace.
func tableLines(all []tableSummary, kind, item string) (text string) {
	for _, t := range all {
		text += kind + " " + repl.Escape(t.Name)
		if t.Count != nil {
			text += ": " + plural.Count(*t.Count, item)
		}
		if t.Key != "" {
			text += "; key type " + repl.Escape(t.Key) + ", value type " + repl.Escape(string(t.Type))
		}
		text += "\n"
	}
	return text
}

// andTables continues the list of a snapshot's contents, if it has tables or namespaces.
func andTables(c message.TableCount) (text string) {
	if c.Tables > 0 {
		text = ", " + plural.Count(c.Tables, "table")
	}
	if c.Namespaces > 0 {
		text += ", " + plural.Count(c.Namespaces, "namespace")
	}
	return text
}

// andRegisters continues the list of a snapshot's contents, if it has registers.
func andRegisters(n uint64) string {
	if n == 0 {
		return ""
	}
	return ", " + plural.Count(n, "register")
}

func (v snapshotResult) text() string {
	taken, _ := time.Parse(time.RFC3339, v.Taken)
	s := fmt.Sprintf("%s is intact: snapshot %.8s, taken %s", v.File, v.ID, taken.Local().Format(time.DateTime))
	if v.Note != "" {
		s += ", " + message.Quote(v.Note)
	}

	companies := plural.Count(v.Companies, "company")
	fileSize := message.RoughSize(v.Bytes)
	tables := tableLines(v.Tables, "table", "key") + tableLines(v.Namespaces, "namespace", "document")
	if v.Since != "" {
		return fmt.Sprintf("%s\nincremental: contains only the changes since snapshot %.8s, which must be loaded first; %s; file size: %s\n",
			s, v.Since, companies, fileSize) + tables
	}

	size := cmp.Or(v.TotalSize, &v.Size)
	summary := plural.Count(v.Allocations, "allocation") + ", " + message.RoughSize(*size) + " in " + companies
	summary += andTables(message.TableCount{Tables: len(v.Tables), Namespaces: len(v.Namespaces)})
	summary += andRegisters(v.Registers)
	return fmt.Sprintf("%s\ncontents: %s; file size: %s\n", s, summary, fileSize) + tables
}
