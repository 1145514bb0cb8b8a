package repl

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"dmalloc/internal/core/text"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// A command whose FILE is "-" or /dev/stdout writes that file to standard output. Any other output there would corrupt it. The shell
// therefore scans its commands in advance, and if it finds such a command, it prints all other results to standard error. Commands
// from a pipe cannot be scanned, so such a command fails if the shell has already printed to standard output.

// lookAhead scans the commands of -c, and a script that is a regular file, before any of them runs. It looks for a command that
// writes a file to standard output. In a script it also looks for `log`, which must see the earlier lines as separate requests.
func (s *Shell) lookAhead() {
	for _, c := range s.Options.Commands {
		for _, line := range Split(c) {
			s.reserveOutput(line)
		}
	}

	if s.Options.Script == "" || s.Options.Script == Stdio {
		return
	}
	f, err := userfile.Open(s.Options.Script)
	if err != nil {
		return // Open rejects a pipe, which must not be scanned because it can be read only once
	}
	defer f.Close()

	lines := newLines(text.NewReader(f))
	for {
		line, err := lines.next()
		if errors.Is(err, io.EOF) || errors.As(err, new(fatalReadError)) {
			return
		}
		s.reserveOutput(line)
		s.stopGroupingForLog(line)
	}
}

// reserveOutput keeps text out of standard output if a command in line will write a file there.
func (s *Shell) reserveOutput(line string) {
	if s.Console.outIsTerminal {
		return
	}

	if !mayNameStdout(line) { // parsing is slow
		return
	}

	for c := (Command{next: line, more: true}); c.more; { // each pass parses one command of the line
		var err error
		c, err = parseNext(c.next)
		if err == nil && c.writesFileToStdout() {
			s.Console.reserve()
		}
	}
}

// mayNameStdout reports whether a line has a word that ends in "-", or a path below /dev or /proc.
func mayNameStdout(line string) bool {
	if strings.Contains(line, "/dev/") || strings.Contains(line, "/proc/") {
		return true
	}
	for rest, found := line, true; found; {
		_, rest, found = strings.Cut(rest, Stdio)
		if found && (rest == "" || strings.IndexByte(Spaces+";", rest[0]) >= 0) {
			return true
		}
	}
	return false
}

// writesFileToStdout reports whether a FILE of the command is standard output.
func (c Command) writesFileToStdout() bool {
	return c.Verb != nil && c.check() == nil && c.writesFiles() && slices.ContainsFunc(c.files, userfile.IsStdout)
}

// reserve sends all later results to standard error, unless standard output has been written to.
func (c *Console) reserve() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reserved = c.reserved || !c.written
}

// binary returns standard output as a writer for one file, and keeps everything else out of it.
func (c *Console) binary() (io.Writer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.written && c.reserved {
		return nil, message.Errorf(message.InvalidArgument, "cannot write a second file to standard output, because it would corrupt the first; name a file for one of them")
	}
	if c.written {
		return nil, message.Errorf(message.InvalidArgument, "cannot write the file to standard output: an earlier command already wrote there, which would corrupt it; name a file, or pass the commands with -c, as in dmalloc shell -c 'snap; snap save last -'")
	}
	c.reserved = true
	return binaryWriter{c}, nil
}

// binaryWriter writes to standard output even while that is reserved.
type binaryWriter struct{ c *Console }

func (w binaryWriter) Write(p []byte) (int, error) {
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	return w.c.writeOut(p)
}

// Stdio is the file name that selects standard input or standard output.
const Stdio = userfile.Stdio

// IsStdout reports whether a file name stands for standard output, as "-" and /dev/stdout do.
func IsStdout(name string) bool { return userfile.IsStdout(name) }

// OutputName returns the name of a file that has been written, for a result.
func OutputName(name string) string {
	if name == Stdio {
		return "standard output"
	}
	return format.Escape(name, false)
}

// OpenStream opens the named file for reading, or standard input if name is an unquoted "-". It also returns a function that closes
// the stream. Error messages use subject to name the expected content, and example as a sample command.
func (s *Shell) OpenStream(c *Call, name string, quoted bool, subject, example string) (io.Reader, func(), error) {
	if name != Stdio || quoted {
		f, err := userfile.Open(name)
		if err != nil {
			return nil, nil, err
		}
		return f, func() { _ = f.Close() }, nil
	}

	noOtherSource := s.Options.Script == "" && len(s.Options.Commands) == 0
	stdinHasCommands := s.Options.Interactive || s.Options.Script == Stdio || noOtherSource
	if stdinHasCommands {
		return nil, nil, message.Errorf(message.InvalidArgument, "cannot read %s from standard input, which is in use for commands; specify a file, or pass the command with -c: … | dmalloc shell -c '%s'", subject, example)
	}

	f, ok := s.Options.In.(*os.File)
	if !ok {
		return s.Options.In, func() {}, nil
	}
	if IsTerminal(f) {
		return nil, nil, message.Errorf(message.InvalidArgument, "cannot read %s from a terminal; specify a file, or use a pipe", subject)
	}
	in, err := newInput(c.Ctx, f)
	if err != nil {
		return nil, nil, err
	}
	return in, func() { _ = in.Close() }, nil
}

// SaveFile writes the FILE of a command, as userfile.Save does. If that is standard output and no terminal, all results go to
// standard error from then on.
func (s *Shell) SaveFile(name string, o userfile.Options, write func(io.Writer) error) error {
	if !userfile.IsStdout(name) {
		return userfile.Save(name, o, write)
	}
	if o.Archive {
		if err := userfile.PrepareArchiveOutput(s.Options.Out, s.Options.Err); err != nil {
			return err
		}
	}

	err := s.writeOutput(write)
	s.Console.Flush()
	if err != nil {
		return err
	}
	return s.Console.Err()
}

// writeOutput calls write with standard output.
func (s *Shell) writeOutput(write func(io.Writer) error) error {
	if s.Console.outIsTerminal {
		return userfile.WriteEscaped(s.Console, write)
	}
	out, err := s.Console.binary()
	if err != nil {
		return err
	}
	return write(out)
}
