//go:build long

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// releasedClient is the program in testdata/released, built with the client of the previous release.
type releasedClient struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Scanner
}

func startReleasedClient(t *testing.T, address string) releasedClient {
	files, err := filepath.Glob("testdata/released/*.go")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(buildReleased(t, releaseCommits[message.PreviousFormat], "./program", files), address)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close()
		_ = cmd.Wait()
	})
	return releasedClient{t: t, in: in, out: bufio.NewScanner(out)}
}

// expect runs one of the program's steps.
func (c releasedClient) expect(step, want string) {
	c.t.Helper()
	_, _ = fmt.Fprintln(c.in, step) // a failure shows in the output
	c.out.Scan()
	if got := c.out.Text(); got != want {
		c.t.Fatalf("the step %s of the previous release's client got %q, want %q", step, got, want)
	}
}

// A program of the previous release uses a new cluster, before and after the keys of its table move.
func TestClientOfThePreviousRelease(t *testing.T) {
	l := start(t, "-n", "3", "--memory", "48MiB")
	ctx, h := t.Context(), l.dial(0)
	for _, line := range []string{"kv table t text text", "ns add n", `doc add n/d {"text":"hello"}`} {
		l.must(line)
	}
	d, err := h.Decided(ctx)
	if err != nil {
		t.Fatal(err)
	}
	released := startReleasedClient(t, d.Nodes[0].Address)

	for _, stage := range []struct{ valueSize, companies int }{{10, 1}, {120_000, 2}} {
		for i := range 60 {
			if _, err := h.TablePut(ctx, "t", fmt.Sprint("k", i), message.JSON(strings.Repeat("x", stage.valueSize)), client.AnyVersion); err != nil {
				t.Fatal(err)
			}
		}
		l.until(fmt.Sprintf("the table in %d companies", stage.companies), func() bool {
			d, err := h.Decided(ctx)
			return err == nil && len(d.Table("t").Placement().Companies) >= stage.companies
		})
		l.must("snap")

		for step, want := range map[string]string{"memory": "[42]", "keys": "60", "list": "60", "snapshot": "60", "watch": "document"} {
			released.expect(step, want)
		}
	}
}

func TestOlderClientsAreToldToRebuild(t *testing.T) {
	f := newFleet(t, 1)
	f.start(0)
	f.ready(0)
	for _, format := range []int{5, message.PreviousFormat - 1} { // the shell of format 5 also tries the port with HTTP
		said, err := exec.Command(releasedBinary(t, format), "shell", "--connect", f.address(0), "-c", "m 100").CombinedOutput()
		if err == nil || strings.Count(string(said), "rebuild the program") != 1 {
			t.Errorf("the shell of format %d ended with %v, want one refusal that says to rebuild:\n%s", format, err, said)
		}
	}
	if said := f.shell(0, "t"); strings.Contains(said, "100 bytes") {
		t.Errorf("a refused shell has allocated memory:\n%s", said)
	}
}
