//go:build long

package e2e

import (
	"bufio"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// releasedClient starts testdata/released, built with the client of a commit. expect runs one of its steps.
func releasedClient(t *testing.T, commit, address string, files ...string) (expect func(step, want string)) {
	for i := range files {
		files[i] = "testdata/released/" + files[i]
	}
	cmd := exec.Command(buildReleased(t, commit, "./program", files), address)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	pipe, err := cmd.StdoutPipe()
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
	out := bufio.NewScanner(pipe)
	return func(step, want string) {
		t.Helper()
		_, _ = fmt.Fprintln(in, step) // a failure shows in the output
		if out.Scan(); !strings.Contains(out.Text(), want) || strings.HasPrefix(out.Text(), "error: ") != strings.HasPrefix(want, "error: ") {
			t.Errorf("the client of %s, step %s: got %q, want %q", commit, step, out.Text(), want)
		}
	}
}

// Programs that were built with each released client run against a new cluster, before and after its keys move.
func TestReleasedClients(t *testing.T) {
	l := start(t, "-n", "3", "--companies", "3", "--memory", "48MiB")
	ctx, h := t.Context(), l.dial(0)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	directory := func() *message.Directory {
		d, err := h.Decided(ctx)
		must(err)
		return d
	}
	paused := func() bool {
		report, err := h.Status(ctx)
		must(err)
		return slices.ContainsFunc(report.Warnings, func(w string) bool { return strings.Contains(w, "slot moves are paused") })
	}
	address := directory().Nodes[0].Address
	for _, line := range []string{"kv table t text text", "ns add n", `doc add n/d {"text":"hello"}`} {
		l.must(line)
	}
	for i := range 60 { // enough for the table to spread to a new company
		_, err := h.TablePut(ctx, "t", fmt.Sprint("k", i), []byte(`"`+strings.Repeat("x", 100_000)+`"`), client.AnyVersion)
		must(err)
	}
	l.must("snap")
	for _, commit := range []string{"56bf3d5~1", "fef0197"} {
		releasedClient(t, commit, address, "main.go")("memory", "[42]")
	}
	works := func(expect func(step, want string)) {
		t.Helper()
		for step, want := range map[string]string{"memory": "[42]", "keys": "60", "list": "60", "snapshot": "60", "watch": "document"} {
			expect(step, want)
		}
	}
	format6 := releasedClient(t, format6Commit, address, "main.go", "tables.go")
	format7 := releasedClient(t, format7Commit, address, "main.go", "tables.go")
	format8 := releasedClient(t, format8Commit, address, "main.go", "tables.go")
	works(format6)
	works(format7)
	works(format8)
	if paused() {
		t.Error("moves are paused for a client that can follow them")
	}
	format5 := releasedClient(t, format5Commit, address, "main.go", "tables.go")
	if works(format5); !paused() {
		t.Error("`status` does not say that moves are paused")
	}

	l.must("node add")
	l.until("a paused move in a node's metrics", func() bool {
		return slices.ContainsFunc([]int{0, 1, 2, 3}, func(node int) bool {
			_, text := l.http(node, "GET", "/metrics", "")
			return strings.Contains(text, "\ndmalloc_slot_moves_paused_total ") && !strings.Contains(text, "\ndmalloc_slot_moves_paused_total 0\n")
		})
	})
	if directory().KeysMoved {
		t.Fatal("keys have moved although an old client is connected")
	}
	works(format5)

	for _, table := range directory().Tables { // the operator's own moves are not held back
		for c := range message.CompanyID(3) {
			must(h.MoveSlots(ctx, table.Name, table.SlotsOf(c + 1)[:10], 4))
		}
	}
	l.must("snap")
	works(format6)
	works(format7)
	works(format8)
	format5("memory", "[42]")
	format5("keys", "error: keys have moved")
	format5("list", "error: keys have moved")
	format5("snapshot", "error: ")
	format5("watch", "state") // which says that the owners are unreachable
}

// Released clients use the tables that a default cluster starts in one company. From format 6 on, they also follow them as they grow.
func TestReleasedClientsWithPackedTables(t *testing.T) {
	for _, c := range []struct {
		commit          string
		size, companies int
	}{
		{format5Commit, 10, 1},
		{format6Commit, 120_000, 2},
		{format7Commit, 120_000, 2},
		{format8Commit, 120_000, 2},
	} {
		t.Run(c.commit, func(t *testing.T) {
			l := start(t, "-n", "3", "--memory", "48MiB")
			ctx, h := t.Context(), l.dial(0)
			for _, line := range []string{"kv table t text text", "ns add n", `doc add n/d {"text":"hello"}`} {
				l.must(line)
			}
			for i := range 60 {
				if _, err := h.TablePut(ctx, "t", fmt.Sprint("k", i), message.JSON(strings.Repeat("x", c.size)), client.AnyVersion); err != nil {
					t.Fatal(err)
				}
			}
			var address string
			l.until("a packed table in enough companies", func() bool {
				d, err := h.Decided(ctx)
				if err != nil {
					return false
				}
				address = d.Nodes[0].Address
				return len(d.Table("t").Placement().Companies) >= c.companies && d.Table("t").Companies == 2
			})
			l.must("snap")
			expect := releasedClient(t, c.commit, address, "main.go", "tables.go")
			for step, want := range map[string]string{"keys": "60", "list": "60", "snapshot": "60", "watch": "document"} {
				expect(step, want)
			}
		})
	}
}
