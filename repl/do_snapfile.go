package repl

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// SnapshotFiles is the part of a Heap that puts snapshots into files, and takes them from there.
type SnapshotFiles interface {
	// SaveSnapshot writes one; since is "" or another one, which the file then needs. progress hears how far it is.
	SaveSnapshot(ctx context.Context, w io.Writer, id, since string, progress func(string)) (client.SnapFile, error)
	LoadSnapshot(ctx context.Context, r io.Reader, progress func(string)) (client.SnapFile, error)
}

// thePipe stands for standard output, or standard input, in the place of a file.
const thePipe = "-"

// excluded lists what a snapshot with that many registers lacks.
func excluded(registers uint64) []string {
	return []string{"registers", "job modules"}[min(registers, 1):]
}

// SnapshotExcludes tells somebody who saves a backup, or starts a cluster from one, what the backup lacks.
func SnapshotExcludes(registers uint64) string {
	return "note: this snapshot does not include " + strings.Join(excluded(registers), " or ")
}

// saveSnapshot is `snap save SNAPSHOT FILE [--since SNAPSHOT]`.
func (s *Shell) saveSnapshot(c *call) (result, error) {
	x, err := s.snapshot(c, c.args[1])
	if err != nil {
		return result{}, err
	}
	since := ""
	if w, ok := c.option("--since"); ok {
		base, err := s.snapshot(c, w)
		if err != nil {
			return result{}, err
		}
		since = base.ID
	}
	name := c.args[2].text
	say := func(text string) { c.meter.set("%s written", text) }
	if name == thePipe && !c.args[2].quoted {
		return s.pipeSnapshot(c, x.ID, since, say)
	}
	var f client.SnapFile
	err = ReplacePrivateFile(name, func(file io.Writer) (err error) {
		f, err = s.heap.SaveSnapshot(c.ctx, file, x.ID, since, say)
		return err
	})
	if err != nil {
		return result{}, err
	}
	r := result{text: fmt.Sprintf("saved %s to %s: %s\n", shortID(f.ID), escape(name, false), message.RoughSize(f.Bytes)),
		note: SnapshotExcludes(x.Registers), fields: []field{{"saved", f.ID}, {"file", name}, {"bytes", f.Bytes}}}
	if since != "" {
		r.fields = append(r.fields, field{"since", since})
		r.note += "\nnote: the file holds only the changes since " + shortID(since) + ", so a cluster needs that snapshot to load it"
	}
	if s.output == "json" { // which prints no notes
		r.fields = append(r.fields, field{"excludes", excluded(x.Registers)})
	}
	return r, nil
}

// pipeSnapshot writes a snapshot to standard output, and nothing else.
func (s *Shell) pipeSnapshot(c *call, id, since string, say func(string)) (result, error) {
	if err := CheckSnapshotOutput(s.opt.Out, s.opt.Err); err != nil {
		return result{}, err
	}
	out, err := s.con.binary()
	if err != nil {
		return result{}, err
	}
	f, err := s.heap.SaveSnapshot(c.ctx, out, id, since, say)
	s.con.flush()
	if err == nil {
		err = s.con.broken()
	}
	if err != nil {
		return result{}, err
	}
	s.con.say("", fmt.Sprintf("saved %s: %s\n%s", shortID(f.ID), message.RoughSize(f.Bytes), SnapshotExcludes(f.Registers)))
	return result{printed: true, apart: true}, nil
}

// loadSnapshot is `snap load FILE`.
func (s *Shell) loadSnapshot(c *call) (result, error) {
	name := c.args[1].text
	from, done, err := s.openStream(c, name, c.args[1].quoted, "a snapshot", "snap load -")
	if err != nil {
		return result{}, err
	}
	defer done()
	f, err := s.heap.LoadSnapshot(c.ctx, from, func(text string) { c.meter.set("%s", text) })
	if err != nil {
		return result{}, err
	}
	r := result{text: fmt.Sprintf("loaded %s: %s, taken %s\n", shortID(f.ID), contents(f.Snapshot), time.UnixMilli(f.TakenMS).Format(time.DateTime)),
		note:   "to restore it, run `snap restore " + shortID(f.ID) + "`",
		fields: []field{{"loaded", f.ID}, {"file", name}, {"bytes", f.Bytes}, {"allocations", f.Allocations}, {"size", f.Size}, {"companies", f.Companies}, {"known", f.Known}, {"registers", f.Registers}}}
	if f.Known {
		r.text = fmt.Sprintf("snapshot %s already exists\n", shortID(f.ID))
	}
	return r, nil
}

// openStream opens a file, or standard input for -. what and example describe the content and the command in an error.
func (s *Shell) openStream(c *call, name string, quoted bool, what, example string) (io.Reader, func(), error) {
	if name != thePipe || quoted {
		f, err := openRegular(name)
		if err != nil {
			return nil, nil, err
		}
		return f, func() { _ = f.Close() }, nil
	}
	if s.opt.Interactive || s.opt.Script == thePipe || s.opt.Script == "" && len(s.opt.Commands) == 0 {
		return nil, nil, message.Errorf(message.InvalidArgument, "cannot read %s from standard input, which is in use for commands; specify a file, or pass the command with -c: … | dmalloc shell -c '%s'", what, example)
	}
	f, ok := s.opt.In.(*os.File)
	if !ok {
		return s.opt.In, func() {}, nil
	}
	if isTerminal(f) {
		return nil, nil, message.Errorf(message.InvalidArgument, "cannot read %s from a terminal; specify a file, or use a pipe", what)
	}
	in, err := newInput(c.ctx, f)
	if err != nil {
		return nil, nil, err
	}
	return in, func() { _ = in.Close() }, nil
}
