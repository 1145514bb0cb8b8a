package repl

import (
	"fmt"
	"io"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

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
	err = userfile.ReplacePrivate(name, func(file io.Writer) (err error) {
		f, err = s.snapshotsHeap().SaveSnapshot(c.ctx, file, x.ID, since, say)
		return err
	})
	if err != nil {
		return result{}, err
	}
	r := result{text: fmt.Sprintf("saved %s to %s: %s\n", shortID(f.ID), format.Escape(name, false), message.RoughSize(f.Bytes)),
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
	f, err := s.snapshotsHeap().SaveSnapshot(c.ctx, out, id, since, say)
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
	f, err := s.snapshotsHeap().LoadSnapshot(c.ctx, from, func(text string) { c.meter.set("%s", text) })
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
