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

// A library is built in the last of its directories, with the files named flags in all of them. build.sh does the same.
type library []string

var (
	mainLibrary    = library{"c"}
	threadsLibrary = library{"c", "threads"}
)

// fileName is as build.sh makes it: PRELOAD1.
func (l library) fileName() string {
	sum := sha256.New()
	for _, dir := range l {
		names, _ := fs.Glob(files, dir+"/*") // the pattern is good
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
		args = append(args, "@../"+name+"/flags")
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".c" {
			args = append(args, e.Name())
		}
	}
	return compile(ctx, dir, slices.Concat(args, options, []string{"-shared", "-o", output, "-ldl"})...)
}

// Library is the path of the library in the user's cache. It puts it there if it is missing (PRELOAD2).
func Library(ctx context.Context) (string, error) { return mainLibrary.install(ctx) }

// ThreadsLibrary is like Library, for the library of `dmalloc run --threads`.
func ThreadsLibrary(ctx context.Context) (string, error) {
	if runtime.GOARCH != "amd64" {
		return "", errors.New("--threads requires x86-64")
	}
	return threadsLibrary.install(ctx)
}

func (l library) install(ctx context.Context) (string, error) {
	cache, err := os.UserCacheDir()
	if err == nil && strings.ContainsAny(cache, " :") {
		err = fmt.Errorf("the path %q contains a space or a colon, which LD_PRELOAD does not allow", cache)
	}
	path := filepath.Join(cache, "dmalloc", l.fileName())
	if s, missing := os.Stat(path); err == nil && missing == nil && s.Size() > 0 {
		return path, nil
	}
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
	made := filepath.Join(work, "lib", l.fileName())
	if err := os.CopyFS(work, files); err != nil {
		return "", fmt.Errorf("unpack the preload library: %w", err)
	}
	if _, err := os.Stat(made); err != nil {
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

// ErrGo is a Go program, which has a heap of its own and reaches shared memory with package mem.
var ErrGo = errors.New("it is a Go program, which uses neither malloc nor shm_open; use package dmalloc/client/mem for shared memory")

// Ignores says why a program would not take the library, nil if it would or is a script.
func Ignores(path string) error {
	f, err := elf.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	var loader []byte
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
	symbols, _ := f.DynamicSymbols() // none are as good as no such symbol
	if slices.ContainsFunc(symbols, func(s elf.Symbol) bool { return s.Name == "__tsan_init" }) {
		return errors.New("it was built with ThreadSanitizer, which needs its own malloc and addresses; run that build without dmalloc")
	}
	return nil
}
