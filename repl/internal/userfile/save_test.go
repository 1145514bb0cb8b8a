package userfile

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// roleVariable makes the test binary play one of the roles in play, on the file that is its argument.
const roleVariable = "USERFILE_TEST_ROLE"

func TestMain(m *testing.M) {
	role := os.Getenv(roleVariable)
	if role == "" {
		os.Exit(m.Run())
	}
	if err := play(role, os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func play(role, name string) error {
	// stall writes a part of the file, says so, and waits to be killed.
	stall := func(w io.Writer) error {
		_, _ = io.WriteString(w, "partial")
		fmt.Println("writing")
		_, _ = io.ReadAll(os.Stdin)
		return errors.New("nobody killed this process")
	}

	if role == "stall" {
		return Save(name, Options{}, stall)
	}
	return Save(name, Options{}, Bytes([]byte("data\n")))
}

func child(t *testing.T, role, name string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), os.Args[0], name)
	cmd.Env = append(os.Environ(), roleVariable+"="+role)
	return cmd
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// oldFile creates a file that is alone in its directory.
func oldFile(t *testing.T, mode os.FileMode) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(name, []byte("old\n"), mode))
	check(t, os.Chmod(name, mode))
	return name
}

func wantContents(t *testing.T, name, want string) {
	t.Helper()
	if got, err := os.ReadFile(name); string(got) != want {
		t.Errorf("%s has %q, want %q (%v)", name, got, want, err)
	}
}

func isAlone(name string) bool {
	entries, _ := os.ReadDir(filepath.Dir(name))
	return len(entries) == 1
}

// USERFILE1
func TestSignalLeavesNoPartialFile(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		name := oldFile(t, 0o644)
		cmd := child(t, "stall", name)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		_, err := cmd.StdinPipe()
		check(t, err)
		out, err := cmd.StdoutPipe()
		check(t, err)
		check(t, cmd.Start())
		_, err = bufio.NewReader(out).ReadString('\n')
		check(t, err)

		check(t, syscall.Kill(-cmd.Process.Pid, signal)) // the whole group, as a terminal does
		_ = cmd.Wait()
		for deadline := time.Now().Add(time.Minute); !isAlone(name); time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%v: a partial file remains", signal)
			}
		}
		wantContents(t, name, "old\n")
	}
}

// USERFILE1
func TestFailureLeavesTheFileUnchanged(t *testing.T) {
	name := oldFile(t, 0o644)
	failure := errors.New("no quorum")
	err := Save(name, Options{}, func(w io.Writer) error {
		_, _ = io.WriteString(w, "partial")
		return failure
	})
	if err != failure || !isAlone(name) {
		t.Errorf("got %v; the file is alone: %v", err, isAlone(name))
	}
	wantContents(t, name, "old\n")
}

// USERFILE2
func TestReadOnlyFile(t *testing.T) {
	name := oldFile(t, 0o444)
	link := filepath.Join(t.TempDir(), "link")
	check(t, os.Symlink(name, link))
	for _, path := range []string{name, link} {
		if err := Save(path, Archive(), Bytes(nil)); err == nil || !strings.Contains(err.Error(), "read-only") {
			t.Errorf("%s: got %v, want a refusal", path, err)
		}
	}
	wantContents(t, name, "old\n")
}

// USERFILE3
func TestStreamsAreAppendedTo(t *testing.T) {
	link := filepath.Join(t.TempDir(), "link")
	check(t, os.Symlink("/dev/stdout", link))
	const ownName = "the log's own name"
	for name, descriptor := range map[string]int{"-": 1, "/dev/stdout": 1, link: 1, ownName: 1, "/dev/stderr": 2, "/dev/fd/3": 3} {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		check(t, err)
		_, err = log.WriteString("before\n")
		check(t, err)
		if name == ownName {
			name = log.Name()
		}

		cmd := child(t, "save", name)
		switch descriptor {
		case 1:
			cmd.Stdout = log
		case 2:
			cmd.Stderr = log
		default:
			cmd.ExtraFiles = []*os.File{log}
		}
		if err := cmd.Run(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		_, err = log.WriteString("after\n")
		check(t, errors.Join(err, log.Close()))
		wantContents(t, log.Name(), "before\ndata\nafter\n")
	}
}

// A wrong descriptor number must not reach a connection to the cluster, or any other file that the process has opened.
func TestOwnDescriptorIsRefused(t *testing.T) {
	name := oldFile(t, 0o644)
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	check(t, err)
	defer f.Close()
	if err := Save(fmt.Sprint("/dev/fd/", f.Fd()), Options{}, Bytes([]byte("new"))); err == nil {
		t.Error("the descriptor was accepted")
	}
	wantContents(t, name, "old\n")
}

func TestLinksAreFollowed(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.MkdirAll("a/b", 0o700))
	check(t, errors.Join(os.Symlink("a/b", "short"), os.Symlink("../new", "a/b/link")))
	for _, name := range []string{"short/link", "short/../new"} { // at first, the link leads to no file
		check(t, Save(name, Options{Sync: true}, Bytes([]byte(name))))
		wantContents(t, "a/new", name)
	}
}

// USERFILE4
func TestPermissions(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o002))
	const absent = 0
	for _, c := range []struct {
		access    Access
		old, want os.FileMode
	}{
		{Stored, absent, 0o600},
		{Stored, 0o646, 0o646},
		{Secret, absent, 0o600},
		{Secret, 0o646, 0o600},
		{Public, absent, 0o664},
		{Public, 0o600, 0o600},
	} {
		name := filepath.Join(t.TempDir(), "new")
		if c.old != absent {
			name = oldFile(t, c.old)
		}
		check(t, Save(name, Options{Access: c.access}, Bytes(nil)))
		info, err := os.Stat(name)
		check(t, err)
		if info.Mode().Perm() != c.want {
			t.Errorf("access %d over mode %v: got %v, want %v", c.access, c.old, info.Mode(), c.want)
		}
	}
}

func TestRedirectedArchiveIsPrivate(t *testing.T) {
	f, err := os.OpenFile(oldFile(t, 0o664), os.O_WRONLY, 0)
	check(t, err)
	defer f.Close()
	check(t, PrepareArchiveOutput(f, os.Stderr))
	info, err := f.Stat()
	check(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("the mode is %v", info.Mode())
	}
}

// The result must not depend on where a part ends, even inside a character.
func TestWriteEscaped(t *testing.T) {
	const text, want = "é€😀\x1b[2J\n\xe2\x82", "é€😀" + `\x1b[2J` + "\n" + `\xe2\x82` + "\n"
	for split := range len(text) {
		var screen strings.Builder
		check(t, WriteEscaped(&screen, func(w io.Writer) error {
			_, first := io.WriteString(w, text[:split])
			_, second := io.WriteString(w, text[split:])
			return errors.Join(first, second)
		}))
		if screen.String() != want {
			t.Errorf("split at %d: got %q, want %q", split, screen.String(), want)
		}
	}
}
