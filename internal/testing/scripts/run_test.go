package scripts

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/creack/pty"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(t, os.WriteFile(path, []byte(text), 0o700))
}

func install(t *testing.T, from, to string) {
	t.Helper()
	b, err := os.ReadFile(from)
	check(t, err)
	write(t, to, string(b))
}

// runSh prepares `./run.sh 5` in a new home directory. gos maps directories in it to the version of Go installed there. The
// directories "first" and "second" are on PATH, and the machine's own Go is not.
func runSh(t *testing.T, gos map[string]string, env ...string) *exec.Cmd {
	home := filepath.Join(t.TempDir(), "my home")
	for _, file := range []string{"run.sh", "test.sh", "internal/packaging/toolchain.sh"} {
		install(t, "../../../"+file, filepath.Join(home, file))
	}
	for dir, version := range gos {
		install(t, "testdata/go", filepath.Join(home, dir, "bin/go"))
		write(t, filepath.Join(home, dir, "VERSION"), version)
	}
	tools := t.TempDir()
	for _, tool := range []string{"bash", "chmod", "dirname", "grep", "mkdir", "sed"} {
		path, err := exec.LookPath(tool)
		check(t, err)
		check(t, os.Symlink(path, filepath.Join(tools, tool)))
	}
	cmd := exec.CommandContext(t.Context(), "./run.sh", "5")
	cmd.Dir = home
	cmd.Env = append(env, "HOME="+home, "PATH="+home+"/first/bin:"+home+"/second/bin:"+tools)
	return cmd
}

func TestToolchainAndMessages(t *testing.T) {
	type gos = map[string]string
	current, newer := gos{"first": "go1.27.3"}, gos{"first": "go1.28.0"}
	for _, c := range []struct {
		name  string
		gos   gos
		env   string
		goenv string // what `go env -w` has stored
		built string // the version that builds; empty if run.sh must fail
		says  string // part of the standard error; empty if there must be none
	}{
		{name: "up to date", gos: current, built: "go1.27.3"},
		{name: "previous release", gos: gos{"first": "go1.26.8"}, built: "go1.27.5"},
		{name: "newer", gos: newer, env: "PACKAGES=1", built: "go1.27.5", says: "building with GOTOOLCHAIN=go1.27.5, because go1.28.0 is not supported"},
		{name: "newer and up to date", gos: newer, built: "go1.27.5"},
		{name: "much newer", gos: gos{"first": "go1.270.0"}, built: "go1.27.5"},
		{name: "release candidate", gos: gos{"first": "go1.28rc1"}, built: "go1.27.5"},
		{name: "development version", gos: gos{"first": "devel go1.29-abcdef"}, built: "go1.27.5"},
		{name: "older", gos: gos{"first": "go1.24.4"}, built: "go1.27.5"},
		{name: "too old to download", gos: gos{"first": "go1.19.8"}, says: "cannot download another"},
		{name: "download fails", gos: newer, env: "OFFLINE=1", says: "the download of go1.27.5 failed"},
		{name: "another on PATH", gos: gos{"first": "go1.28.0", "second": "go1.27.2"}, env: "GOTOOLCHAIN=local", built: "go1.27.2"},
		{name: "another in sdk", gos: gos{"first": "go1.28.0", "sdk/go1.27.1": "go1.27.1"}, env: "OFFLINE=1", built: "go1.27.1"},
		{name: "downloads forbidden", gos: newer, env: "GOTOOLCHAIN=local", says: "GOTOOLCHAIN=local forbids"},
		{name: "downloads forbidden by go env -w", gos: newer, goenv: "GOTOOLCHAIN=path\n", says: "GOTOOLCHAIN=path forbids"},
		{name: "environment overrides go env -w", gos: newer, env: "GOTOOLCHAIN=auto", goenv: "GOTOOLCHAIN=local\n", built: "go1.27.5"},
		{name: "supported choice", gos: newer, env: "GOTOOLCHAIN=go1.27.0", built: "go1.27.0"},
		{name: "unsupported choice", gos: current, env: "GOTOOLCHAIN=go1.28.0", built: "go1.28.0", says: "warning: dmalloc needs Go 1.27,"},
		{name: "unavailable choice", gos: current, env: "GOTOOLCHAIN=go1.27.0 OFFLINE=1", says: "correct GOTOOLCHAIN"},
		{name: "not installed", says: "Go is not installed"},
		{name: "compile error", gos: current, env: "PACKAGES=3 BROKEN=1", says: "# example.com/p0\np.go:1:1: syntax error\nrun.sh: the build failed\n"},
		{name: "progress", gos: current, env: "PACKAGES=400", built: "go1.27.3", says: "run.sh: building with go1.27.3\n" +
			"run.sh: compiling package 100 of 400\nrun.sh: compiling package 200 of 400\nrun.sh: compiling package 300 of 400\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cmd := runSh(t, c.gos, strings.Fields(c.env)...)
			write(t, filepath.Join(cmd.Dir, "goenv"), c.goenv)
			var stderr bytes.Buffer
			cmd.Stderr = &stderr
			out, err := cmd.Output()
			want, status := "", 3
			if c.built != "" {
				// dmalloc, and the programs that it starts, see the user's settings and not those of the build.
				_, chosen, _ := strings.Cut(c.env, "GOTOOLCHAIN=")
				want, status = c.built+" up -n 5 ["+chosen+"]\n", 0
			}
			if string(out) != want || cmd.ProcessState.ExitCode() != status {
				t.Errorf("got %q (%v); want %q and status %d", out, err, want, status)
			}
			if said := stderr.String(); !strings.Contains(said, c.says) || c.says == "" && said != "" {
				t.Errorf("the standard error is %q; want %q", said, c.says)
			}
		})
	}
}

func TestProgressOnTerminal(t *testing.T) {
	cmd := runSh(t, map[string]string{"first": "go1.27.3"}, "PACKAGES=2", "TERM=xterm")
	terminal, err := pty.Start(cmd)
	check(t, err)
	defer terminal.Close()
	out, _ := io.ReadAll(terminal) // Linux reports the end as an error
	check(t, cmd.Wait())
	const erase = "\r\x1b[K"
	want := "run.sh: building with go1.27.3\r\n" + erase + "run.sh: compiling package 1 of 2" + erase + "run.sh: compiling package 2 of 2" + erase +
		"go1.27.3 up -n 5 []\r\n"
	if string(out) != want {
		t.Errorf("got  %q\nwant %q", out, want)
	}
}

func TestTestScriptSharesTheBuild(t *testing.T) {
	run := runSh(t, map[string]string{"first": "go1.28.0"})
	check(t, run.Run())
	built, err := os.ReadFile(filepath.Join(run.Dir, "build.flags"))
	check(t, err)
	in := func(module, args string) string {
		return "go1.27.5 test -C " + module + " -vet=off -timeout=30m " + args + " []\n" // the brackets would show GOGC
	}
	for args, want := range map[string]string{
		"":                    in(".", "./...") + in("cmd/dmalloc-bench", "./..."),
		"-short -run .":       in(".", "./... -short -run .") + in("cmd/dmalloc-bench", "./... -short -run ."),
		"./repl -run X":       in(".", "./repl -run X"),
		"-tags long ./client": in(".", "-tags long ./client"),
		"-v dmalloc/node":     in(".", "-v dmalloc/node"),
		"repl":                in(".", "repl"),
	} {
		cmd := exec.CommandContext(t.Context(), filepath.Join(run.Dir, "test.sh"), strings.Fields(args)...)
		cmd.Env = run.Env
		out, err := cmd.Output()
		check(t, err)
		if string(out) != want {
			t.Errorf("./test.sh %s runs %q, want %q", args, out, want)
		}
		tested, err := os.ReadFile(filepath.Join(run.Dir, "test.flags"))
		check(t, err)
		tested = bytes.Replace(tested, []byte("2GiB"), []byte("512MiB"), 1) // the memory limit does not affect the build cache
		if !bytes.Equal(tested, built) || !bytes.Contains(built, []byte("-gcflags")) {
			t.Errorf("test.sh has the flags %q, but run.sh has %q", tested, built)
		}
	}
}

// The default number of nodes is that of `dmalloc up`, which also knows the data directory.
func TestArguments(t *testing.T) {
	for _, c := range []struct{ args, env, want string }{
		{"5", "", "go1.27.3 up -n 5 "},
		{"--data heap", "", "go1.27.3 up --hostfile "},
		{"5", "OMPI_COMM_WORLD_RANK=0", "go1.27.3 up -n 5 "},
		{"5", "OMPI_COMM_WORLD_RANK=1", ""},
	} {
		cmd := runSh(t, map[string]string{"first": "go1.27.3"}, strings.Fields(c.env)...)
		cmd.Args = append(cmd.Args[:1], strings.Fields(c.args)...)
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.HasPrefix(string(out), c.want) || (c.want == "" && len(out) > 0) {
			t.Errorf("%s ./run.sh %s: %q, %v; want %q", c.env, c.args, out, err, c.want)
		}
	}
}
