package atomicfile

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestHiddenDraftIsPublishedOrRemoved(t *testing.T) {
	for want, publish := range map[string]bool{"new": true, "old": false} {
		dir := t.TempDir()
		name := filepath.Join(dir, "file")
		must(t, os.WriteFile(name, []byte("old"), 0o644))
		d, err := newHiddenDraft(name, 0o600)
		must(t, err)
		_, err = d.File.WriteString("new")
		must(t, err)
		if publish {
			must(t, d.Publish(name))
		}
		d.Close()

		got, _ := os.ReadFile(name)
		if entries, _ := os.ReadDir(dir); string(got) != want || len(entries) != 1 {
			t.Errorf("published: %v; the file has %q, and the directory %v", publish, got, entries)
		}
	}
}

func TestSignalLeavesNoHiddenDraft(t *testing.T) {
	const dirVariable = "ATOMICFILE_TEST_DIR"
	if dir := os.Getenv(dirVariable); dir != "" { // this is the child, which waits to be killed
		_, err := newHiddenDraft(filepath.Join(dir, "file"), 0o600)
		must(t, err)
		fmt.Println("writing")
		_, _ = io.ReadAll(os.Stdin)
		t.Fatal("nobody killed this process")
	}

	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		dir := t.TempDir()
		files := func() int {
			entries, err := os.ReadDir(dir)
			must(t, err)
			return len(entries)
		}
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), dirVariable+"="+dir)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		_, err := cmd.StdinPipe()
		must(t, err)
		out, err := cmd.StdoutPipe()
		must(t, err)
		must(t, cmd.Start())
		if line, err := bufio.NewReader(out).ReadString('\n'); files() != 1 {
			t.Fatalf("the child has not created its draft: %q, %v", line, err)
		}

		must(t, syscall.Kill(-cmd.Process.Pid, signal)) // the whole group, as a terminal does
		_ = cmd.Wait()
		for deadline := time.Now().Add(time.Minute); files() > 0; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%v: the draft remains", signal)
			}
		}
	}
}
