package preload

import (
	"bytes"
	"context"
	"crypto/sha256"
	"debug/elf"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// files has the sources of both libraries, and in lib the compiled libraries, if build.sh was run before this program was built.
//
//go:embed c threads all:lib
var files embed.FS

// Header is dmalloc.h.
//
//go:embed c/dmalloc.h
var Header string

// Examples has the example programs for `dmalloc run -n`, in the directory examples.
//
//go:embed examples
var Examples embed.FS

// A library is a list of source directories. The C files of the last one are compiled, and may include files from the others. Each
// directory has a file named flags with options for the compiler. build.sh builds the libraries in the same way.
type library []string

var (
	mainLibrary    = library{"c"}
	threadsLibrary = library{"c", "threads"}
)

// fileName returns the name of the compiled library, which is a hash of its sources (PRELOAD1). build.sh must compute the same name.
func (l library) fileName() string {
	sum := sha256.New()
	for _, dir := range l {
		names, _ := fs.Glob(files, dir+"/*") // it fails only for a malformed pattern
		for _, name := range names {
			text, _ := files.ReadFile(name)
			sum.Write(text)
		}
	}
	return fmt.Sprintf("%x.so", sum.Sum(nil)[:8])
}

// compile builds the library from the sources in root.
func (l library) compile(ctx context.Context, root, output string, options ...string) error {
	dir := filepath.Join(root, l[len(l)-1])
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var args []string
	for _, name := range l {
		args = append(args, "@../"+name+"/flags") // @FILE makes the compiler read options from FILE
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".c" {
			args = append(args, e.Name())
		}
	}
	return compile(ctx, dir, slices.Concat(args, options, []string{"-shared", "-o", output, "-ldl"})...)
}

// Library returns the path of the library in the user's cache directory. It installs the library there if it is missing (PRELOAD2).
func Library(ctx context.Context) (string, error) { return mainLibrary.install(ctx) }

// ThreadsLibrary returns the path of the library for `dmalloc run --threads`, and installs that library if it is missing.
func ThreadsLibrary(ctx context.Context) (string, error) {
	if runtime.GOARCH != "amd64" {
		return "", errors.New("--threads requires x86-64")
	}
	return threadsLibrary.install(ctx)
}

// install returns the library's path in the user's cache directory, after putting it there if necessary.
func (l library) install(ctx context.Context) (string, error) {
	cache, err := os.UserCacheDir()
	if err == nil && strings.ContainsAny(cache, " :") {
		err = fmt.Errorf("the path %q contains a space or a colon, which LD_PRELOAD does not allow", cache)
	}
	path := filepath.Join(cache, "dmalloc", l.fileName())
	// err says that there is no usable cache directory. It is reported below, like the errors of creating directories there.
	if s, statErr := os.Stat(path); err == nil && statErr == nil && s.Size() > 0 {
		return path, nil // it is installed already
	}

	// Prepare the library in a temporary directory next to its final path. Renaming it into place then ensures that no program
	// loads an incomplete file.
	var work string
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o755)
	}
	if err == nil {
		work, err = os.MkdirTemp(filepath.Dir(path), "build")
	}
	if err != nil {
		return "", fmt.Errorf("cannot cache the preload library: %w; set XDG_CACHE_HOME to another directory", err)
	}
	defer os.RemoveAll(work)

	// Unpack all embedded files. If build.sh has compiled the library, it is among them, in lib.
	made := filepath.Join(work, "lib", l.fileName())
	if err := os.CopyFS(work, files); err != nil {
		return "", fmt.Errorf("unpack the preload library: %w", err)
	}
	if _, err := os.Stat(made); err != nil { // no compiled library was embedded, so compile it now
		if err := l.compile(ctx, work, made); err != nil {
			return "", err
		}
	}
	return path, os.Rename(made, path)
}

// compile runs the C compiler in a directory.
func compile(ctx context.Context, dir string, args ...string) error {
	cc := exec.CommandContext(ctx, "cc", args...)
	cc.Dir = dir
	output, err := cc.CombinedOutput()
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return errors.New("a C compiler is required to build the preload library on first use: apt-get install gcc libc6-dev")
	case err != nil:
		return fmt.Errorf("cannot compile the preload library (it requires glibc 2.32 or newer, with headers): %w\n%s", err, output)
	}
	return nil
}

// ErrGo is the result of Ignores for a Go program, which has a heap of its own and reaches shared memory with package mem.
var ErrGo = errors.New("it is a Go program, which uses neither malloc nor shm_open; use package dmalloc/client/mem for shared memory")

// Ignores returns the reason why the program at path would not work with the preloaded library, or nil if it would. It also returns
// nil for a file that is not an ELF executable, such as a script, because it cannot judge those.
func Ignores(path string) error {
	f, err := elf.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()

	var loader []byte // the path of the program's dynamic loader; nil if it is statically linked
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP {
			loader, _ = io.ReadAll(io.LimitReader(p.Open(), 4096)) // the kernel will refuse a broken file
		}
	}

	switch s, err := os.Stat(path); {
	case f.Section(".go.buildinfo") != nil:
		return ErrGo
	case loader == nil:
		return errors.New("it is statically linked, so it ignores LD_PRELOAD; use a dynamically linked build")
	case f.Class != elf.ELFCLASS64 || bytes.Contains(loader, []byte("musl")):
		return errors.New("it is a 32-bit or musl executable; use a 64-bit glibc build")
	case err == nil && s.Mode()&(os.ModeSetuid|os.ModeSetgid) != 0:
		return errors.New("it is setuid or setgid, so it ignores LD_PRELOAD; put it before `dmalloc run`, as in sudo dmalloc run")
	}

	symbols, _ := f.DynamicSymbols() // a program without dynamic symbols does not have this one either
	if slices.ContainsFunc(symbols, func(s elf.Symbol) bool { return s.Name == "__tsan_init" }) {
		return errors.New("it was built with ThreadSanitizer, which needs its own malloc and addresses; run that build without dmalloc")
	}
	return nil
}
