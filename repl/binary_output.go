package repl

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"dmalloc/internal/core/text"
	"dmalloc/message"
	"dmalloc/repl/internal/userfile"
)

// `snap save SNAPSHOT -` and the exports to - turn standard output into a file, which any other byte would damage. The shell
// looks ahead for such a command where it can, and then prints all other results to standard error. Where it cannot, as with
// commands from a pipe, it refuses the command if something has been printed.

// lookAhead goes through the commands of -c, and through a script that is a regular file, before any of them runs.
func (s *Shell) lookAhead() {
	for _, c := range s.opt.Commands {
		for _, line := range Split(c) {
			s.reserveOutput(line)
		}
	}
	if s.opt.Script == "" || s.opt.Script == thePipe {
		return
	}
	f, err := userfile.Open(s.opt.Script)
	if err != nil {
		return // a pipe can be read only once
	}
	defer f.Close()
	for lines := newLines(text.NewReader(f)); ; {
		line, err := lines.next()
		if errors.Is(err, io.EOF) || errors.As(err, new(unreadable)) {
			return
		}
		s.reserveOutput(line)
		s.keepLogPlain(line)
	}
}

// reserveOutput keeps text out of standard output if a command in line will write a file there.
func (s *Shell) reserveOutput(line string) {
	if s.con.outTerm || !slices.ContainsFunc(stdoutWords, func(w string) bool { return strings.Contains(line, w) }) {
		return
	}
	for c := (command{next: line, more: true}); c.more; {
		var err error
		c, err = parseNext(c.next)
		if err == nil && c.verb != nil && slices.Contains(c.args, word{text: thePipe}) && fileUses[c.verb.name+" "+c.args[0].text]&FileStdout != 0 {
			s.con.reserve()
		}
	}
}

// reserve sends all later results to standard error, unless standard output has been written to.
func (c *console) reserve() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reserved = c.reserved || !c.written
}

// binary returns standard output as a writer for one file, and keeps everything else out of it.
func (c *console) binary() (io.Writer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.written {
		return nil, message.Errorf(message.InvalidArgument, "cannot write the snapshot to standard output: an earlier command already wrote there, which would corrupt it; name a file, or pass the commands with -c: dmalloc shell -c 'snap; snap save last -'")
	}
	c.reserved = true
	return binaryWriter{c}, nil
}

type binaryWriter struct{ c *console }

func (w binaryWriter) Write(p []byte) (int, error) {
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	return w.c.writeOut(p)
}

// CheckSnapshotOutput refuses a standard output that cannot take a snapshot: a terminal, or the pipe or file that
// standard error also writes to.
func CheckSnapshotOutput(stdout, stderr io.Writer) error {
	if isTerminal(stdout) {
		return message.Errorf(message.InvalidArgument, "cannot write a binary snapshot to a terminal; name a file, or redirect standard output to a file or a pipe")
	}
	out, outIsFile := stdout.(*os.File)
	diagnostics, errIsFile := stderr.(*os.File)
	if !outIsFile || !errIsFile {
		return nil
	}
	a, errA := out.Stat()
	b, errB := diagnostics.Stat()
	if errA == nil && errB == nil && os.SameFile(a, b) && a.Mode()&os.ModeCharDevice == 0 { // /dev/null may take both
		return message.Errorf(message.InvalidArgument, "cannot write the snapshot: standard error is redirected to the same place, so messages would corrupt it; remove 2>&1, or name a file")
	}
	return nil
}

// thePipe stands for standard output, or standard input, in the place of a file.
const thePipe = "-"

// openStream opens a file, or standard input for -. what and example describe the content and the command in an error.
func (s *Shell) openStream(c *call, name string, quoted bool, what, example string) (io.Reader, func(), error) {
	if name != thePipe || quoted {
		f, err := userfile.Open(name)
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

// writeOutput gives write the standard output. Unless that is a terminal, nothing else goes there.
func (s *Shell) writeOutput(write func(io.Writer) error) (err error) {
	var out io.Writer = s.con
	if !s.con.outTerm {
		if out, err = s.con.binary(); err != nil {
			return message.Errorf(message.InvalidArgument, "cannot export to standard output: an earlier command already wrote there; name a file, or pass the commands with -c")
		}
	}
	err = write(out)
	if s.con.flush(); err != nil {
		return err
	}
	return s.con.broken()
}
