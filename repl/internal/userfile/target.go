package userfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// Stdio is the file name that selects standard input or standard output.
const Stdio = "-"

// noDescriptor is the descriptor of a target that is not a stream.
const noDescriptor = -1

// descriptorPath matches the path of an open file: /dev/fd/N on macOS, and /proc/PID/fd/N on Linux. Its groups are PID and N.
var descriptorPath = regexp.MustCompile(`^(?:/dev|/proc/(\d+)(?:/task/\d+)?)/fd/(\d{1,9})$`)

// target is what a file name stands for when it is written: a stream, the null device, or a regular file.
type target struct {
	name       string      // as the user gave it
	descriptor int         // of a stream, or noDescriptor
	path       string      // of a file, without symbolic links
	old        fs.FileInfo // the file that is at path now, or nil
}

func (t target) isStream() bool { return t.descriptor != noDescriptor }

func (t target) isNull() bool { return t.path == os.DevNull }

// IsStdout reports whether Save would write name to standard output.
func IsStdout(name string) bool {
	t, err := findTarget(name)
	return err == nil && t.descriptor == unix.Stdout
}

// IsStream reports whether Save would write name to a stream or to the null device, from which nothing can be read back.
func IsStream(name string) bool {
	t, err := findTarget(name)
	return err == nil && (t.isStream() || t.isNull())
}

// findTarget resolves a name, and refuses it if it must not be written.
func findTarget(name string) (target, error) {
	t := target{name: name, descriptor: noDescriptor}
	if name == Stdio {
		t.descriptor = unix.Stdout
		return t, nil
	}

	// The kernel follows the links first, so that its restrictions on links in shared directories apply.
	info, err := os.Stat(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return t, Error("write", name, err)
	}
	t.old = info
	if t.path, err = followLinks(name); err != nil {
		return t, Error("write", name, err)
	}

	if match := descriptorPath.FindStringSubmatch(t.path); match != nil {
		t.descriptor, _ = strconv.Atoi(match[2]) // at most nine digits
		isOurs := match[1] == "" || match[1] == strconv.Itoa(os.Getpid())
		if !isOurs || !isInherited(t.descriptor) {
			return t, refuse(name, "it is not a stream that was passed to dmalloc; name a file, or - for standard output")
		}
		return t, nil
	}
	if t.old == nil || t.isNull() {
		return t, nil
	}

	// Replacing the file to which the output is redirected would lose all that has been printed, and all that will be.
	switch {
	case isOpenAs(t.old, os.Stdout):
		t.descriptor = unix.Stdout
	case isOpenAs(t.old, os.Stderr):
		t.descriptor = unix.Stderr
	default:
		return t, t.checkReplaceable()
	}
	return t, nil
}

// checkReplaceable applies the file's own permissions, which a rename would ignore (USERFILE2).
func (t target) checkReplaceable() error {
	if err := checkRegular("write", t.name, t.old); err != nil {
		return err
	}
	if t.old.Mode().Perm()&0o222 == 0 { // the kernel would let root write it
		return refuse(t.name, "it is read-only; name another file, or allow writing with `chmod u+w`")
	}
	if err := unix.Access(t.path, unix.W_OK); err != nil {
		return Error("write", t.name, err)
	}
	return nil
}

// followLinks returns the absolute path that name leads to. Its directory must exist, but the file need not. Unlike
// filepath.EvalSymlinks, it stops at the path of a descriptor, and does not go on to the file that is open there.
func followLinks(name string) (string, error) {
	const maxLinks = 40 // as in Linux
	if !filepath.IsAbs(name) {
		dir, err := os.Getwd()
		if err != nil {
			return "", err
		}
		name = dir + "/" + name // filepath.Join would resolve ".." without regard to links
	}

	for range maxLinks {
		dir, base := filepath.Split(name)
		dir, err := filepath.EvalSymlinks(dir)
		if err != nil {
			return "", err
		}
		path := filepath.Join(dir, base)
		next, err := os.Readlink(path)
		isLink := err == nil
		if !isLink || descriptorPath.MatchString(path) {
			return path, nil
		}

		name = next
		if !filepath.IsAbs(next) {
			name = dir + "/" + next
		}
	}
	return "", syscall.ELOOP
}

// isInherited reports whether a descriptor comes from the parent process. Those that dmalloc opens itself, such as its connections
// to the cluster, are closed on exec.
func isInherited(descriptor int) bool {
	flags, err := unix.FcntlInt(uintptr(descriptor), unix.F_GETFD, 0)
	return err == nil && flags&unix.FD_CLOEXEC == 0
}

func isOpenAs(file fs.FileInfo, stream *os.File) bool {
	info, err := stream.Stat()
	return err == nil && os.SameFile(file, info)
}
