//go:build long

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/certs"
)

// A program in another module gets dmalloc from a git repository, by the commands that its comment and docs/go.md show,
// and uses a heap that the installed program started.
func TestOutside(t *testing.T) {
	top, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		t.Skip("not a git checkout, so there is no repository to serve")
	}
	source, err := os.ReadFile("testdata/outside/main.go")
	if err != nil {
		t.Fatal(err)
	}
	dir, bin := t.TempDir(), t.TempDir()
	host := fmt.Sprintf("p%d.dmalloc.test", os.Getpid()) // no host has this name: git finds the repository on this disk
	outside := module{t, dir, serve(t, strings.TrimSpace(string(top)), host), bin}
	if err := os.WriteFile(filepath.Join(dir, "main.go"), source, 0o600); err != nil {
		t.Fatal(err)
	}
	outside.run("go", "mod", "init", "example.com/outside")
	for _, line := range shown(t, string(source)) {
		outside.run(strings.Fields(strings.ReplaceAll(line, "HOST/PATH", host+"/heap"))...)
	}
	outside.run("go", "mod", "tidy") // keeps what the commands added
	outside.run("go", "install", "dmalloc/cmd/dmalloc")
	outside.run("go", "build", "-o", filepath.Join(bin, "outside"), ".")

	tested := binary
	t.Cleanup(func() { binary = tested }) // after the cluster has ended
	binary = filepath.Join(bin, "dmalloc")
	if v := outside.run(binary, "--version"); strings.Contains(v, unversioned) {
		t.Errorf("the installed program has no version: %s", v)
	}
	secrets := filepath.Join(t.TempDir(), "certs")
	if err := certs.Make(secrets, nil, 3); err != nil {
		t.Fatal(err)
	}
	l := start(t, "-n", "3", "--certs", secrets)
	got := outside.run(filepath.Join(bin, "outside"), l.do("nodes").Nodes[0].Address, secrets)
	if !strings.HasPrefix(got, "hello at 0x") {
		t.Errorf("the program prints %s", got)
	}
}

// shown are the commands in the comment of the example. docs/go.md shows the same ones.
func shown(t *testing.T, source string) (commands []string) {
	comment, _, _ := strings.Cut(source, "package main")
	for _, line := range strings.Split(comment, "\n") {
		if command, ok := strings.CutPrefix(line, "//\t"); ok {
			commands = append(commands, command)
		}
	}
	page, err := os.ReadFile("../../docs/go.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range commands {
		if !strings.Contains(string(page), command) {
			t.Errorf("docs/go.md does not show %q, as the comment of the example does", command)
		}
	}
	return commands
}

// serve has git find the commit that is checked out in a repository at https://HOST/heap, and returns the environment in
// which it does.
func serve(t *testing.T, repository, host string) []string {
	dir := t.TempDir()
	served, config := filepath.Join(dir, "heap"), filepath.Join(dir, "gitconfig")
	text := fmt.Sprintf("[safe]\n\tdirectory = *\n[url %q]\n\tinsteadOf = https://%s/heap\n", "file://"+served, host)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	env := append(os.Environ(), "GIT_CONFIG_GLOBAL="+config, "GOPRIVATE="+host, "GOWORK=off", "GOFLAGS="+strings.TrimSpace(os.Getenv("GOFLAGS")+" -modcacherw '"+unoptimized+"'"))
	git := module{t, dir, env, ""}
	git.run("git", "init", "-q", "--bare", "-b", "main", served)
	git.run("git", "-C", served, "fetch", "-q", repository, "HEAD:refs/heads/main")

	// Dependencies come from the cache that all modules share; what this test adds to it goes with the test.
	cache := strings.TrimSpace(git.run("go", "env", "GOMODCACHE"))
	t.Cleanup(func() {
		_ = os.RemoveAll(filepath.Join(cache, host))
		_ = os.RemoveAll(filepath.Join(cache, "cache", "download", host))
		infos, _ := filepath.Glob(filepath.Join(cache, "cache", "vcs", "*.info"))
		for _, info := range infos {
			if b, err := os.ReadFile(info); err == nil && strings.Contains(string(b), host) {
				_ = os.RemoveAll(strings.TrimSuffix(info, ".info"))
				_ = os.Remove(strings.TrimSuffix(info, ".info") + ".lock")
				_ = os.Remove(info)
			}
		}
	})
	return env
}

// module is a directory in which a test runs commands.
type module struct {
	t   *testing.T
	dir string
	env []string
	bin string // where go install puts programs
}

func (m module) run(command ...string) string {
	m.t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Env = m.dir, append(m.env, "GOBIN="+m.bin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
	}
	return string(out)
}
