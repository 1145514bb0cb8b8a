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

// `snap save SNAPSHOT -` and the export commands with the file name "-" write a file to standard output. Any other output there
// would corrupt that file. The shell therefore scans its commands in advance, and if it finds such a command, it prints all other
// results to standard error. Commands from a pipe cannot be scanned, so such a command fails if the shell has already printed
// to standard output.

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

	// Parsing is slow, so first check whether the line contains the name of such a subcommand at all.
	mentioned := func(subcommand string) bool { return strings.Contains(line, subcommand) }
	if !slices.ContainsFunc(stdoutWords, mentioned) {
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

// writesFileToStdout reports whether the command has the file name "-", and takes that to mean standard output.
func (c *Command) writesFileToStdout() bool {
	if c.Verb == nil || !slices.Contains(c.Args, Word{Text: Stdio}) {
		return false
	}
	use := fileUses[c.Verb.Name+" "+c.Args[0].Text]
	return use&FileStdout != 0
}

// reserve sends all later results to standard error, unless standard output has been written to.
func (c *Console) reserve() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reserved = c.reserved || !c.written
}

// Binary returns standard output as a writer for one file, and keeps everything else out of it.
func (c *Console) Binary() (io.Writer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.written {
		return nil, message.Errorf(message.InvalidArgument, "cannot write the snapshot to standard output: an earlier command already wrote there, which would corrupt it; name a file, or pass the commands with -c: dmalloc shell -c 'snap; snap save last -'")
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

// CheckSnapshotOutput refuses a standard output that cannot take a snapshot: a terminal, or the pipe or file that
// standard error also writes to.
func CheckSnapshotOutput(stdout, stderr io.Writer) error {
	if IsTerminal(stdout) {
		return message.Errorf(message.InvalidArgument, "cannot write a binary snapshot to a terminal; name a file, or redirect standard output to a file or a pipe")
	}

	out, outIsFile := stdout.(*os.File)
	diagnostics, errIsFile := stderr.(*os.File)
	if !outIsFile || !errIsFile {
		return nil
	}

	outInfo, outErr := out.Stat()
	errInfo, errErr := diagnostics.Stat()
	sameFile := outErr == nil && errErr == nil && os.SameFile(outInfo, errInfo)
	if sameFile && outInfo.Mode()&os.ModeCharDevice == 0 { // a device such as /dev/null may take both
		return message.Errorf(message.InvalidArgument, "cannot write the snapshot: standard error is redirected to the same place, so messages would corrupt it; remove 2>&1, or name a file")
	}
	return nil
}

// Stdio is the file name that selects standard input or standard output.
const Stdio = "-"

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

// WriteOutput calls write with standard output. Unless that is a terminal, nothing else is printed there.
func (s *Shell) WriteOutput(write func(io.Writer) error) (err error) {
	var out io.Writer = s.Console
	if !s.Console.outIsTerminal {
		if out, err = s.Console.Binary(); err != nil {
			return message.Errorf(message.InvalidArgument, "cannot export to standard output: an earlier command already wrote there; name a file, or pass the commands with -c")
		}
	}

	err = write(out)
	s.Console.Flush()
	if err != nil {
		return err
	}
	return s.Console.Err()
}
