package userfile

import (
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// writeStream writes to an inherited descriptor, at its current position (USERFILE3). Opening its path again would begin at the
// start of a redirected file.
func (t target) writeStream(o Options, write func(io.Writer) error) error {
	duplicate, err := unix.FcntlInt(uintptr(t.descriptor), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return Error("write", t.name, err)
	}
	f := os.NewFile(uintptr(duplicate), t.name)
	defer f.Close()

	if o.Archive {
		if err := PrepareArchiveOutput(f, os.Stderr); err != nil {
			return err
		}
	}
	w := struct{ io.Writer }{fileWriter{f, t.name}} // hides WriteAt
	if isTerminal(f) {
		return WriteEscaped(w, write)
	}
	return write(w)
}

// PrepareArchiveOutput refuses a stream that cannot take an archive: a terminal, or the pipe or file that stderr also writes to.
// It makes a redirected file private, which the system shell has created according to the umask.
func PrepareArchiveOutput(stream, stderr io.Writer) error {
	out, isFile := stream.(*os.File)
	if !isFile {
		return nil
	}
	if isTerminal(out) {
		return message.Errorf(message.InvalidArgument,
			"cannot write a binary file to a terminal; name a file, or redirect standard output to a file or a pipe")
	}

	diagnostics, isFile := stderr.(*os.File)
	info, err := out.Stat()
	isShared := isFile && err == nil && isOpenAs(info, diagnostics)
	if isShared && info.Mode()&os.ModeCharDevice == 0 { // a device such as /dev/null may take both
		return message.Errorf(message.InvalidArgument,
			"cannot write the file: standard error is redirected to the same place, so messages would corrupt it; remove 2>&1, or name a file")
	}

	if err == nil && info.Mode().IsRegular() {
		_ = out.Chmod(info.Mode().Perm() &^ 0o077) // fails if the file belongs to another user, who has then chosen its mode
	}
	return nil
}

func isTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// WriteEscaped shows what write produces on a terminal. It escapes control characters (REPL4), and ends the last line.
func WriteEscaped(terminal io.Writer, write func(io.Writer) error) error {
	w := &escaper{out: terminal}
	err := write(w)
	if len(w.partial) == 0 && !w.inLine {
		return err
	}

	_, endErr := io.WriteString(terminal, format.Escape(string(w.partial), true)+"\n")
	if err != nil {
		return err
	}
	return endErr
}

// escaper escapes text that arrives in parts.
type escaper struct {
	out     io.Writer
	partial []byte // the beginning of a character whose end is in the next part
	inLine  bool   // the last line has no newline yet
}

func (e *escaper) Write(p []byte) (int, error) {
	text := append(e.partial, p...)
	end := len(text)
	for i := max(0, end-utf8.UTFMax+1); i < end; i++ {
		if !utf8.FullRune(text[i:]) {
			end = i
		}
	}
	e.partial = text[end:]
	if end == 0 {
		return len(p), nil
	}

	e.inLine = text[end-1] != '\n'
	if _, err := io.WriteString(e.out, format.Escape(string(text[:end]), true)); err != nil {
		return 0, err
	}
	return len(p), nil
}
