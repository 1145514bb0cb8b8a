//go:build long

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
)

// Nodes without a launcher write backups on every host, report one that cannot, and go on after all were killed. The newest
// file restores everything in a new cluster.
func TestScheduledBackups(t *testing.T) {
	slow.Skip(t)
	if runtime.GOOS != "linux" {
		t.Skip("each host gets a directory of its own through /proc")
	}
	t.Parallel()
	f := newFleet(t, 3)
	dir := func(i int) string { return filepath.Join(f.dir, fmt.Sprint("host-", i), "backups") }
	files := func(i int) []string {
		all, _ := filepath.Glob(filepath.Join(dir(i), "dmalloc-*.snap"))
		return all
	}
	start := func() {
		for i := range 3 {
			cmd := f.command(i)
			cmd.Dir = filepath.Dir(dir(i))
			if err := os.MkdirAll(cmd.Dir, 0o700); err != nil {
				t.Fatal(err)
			}
			f.run(i, cmd)
		}
		f.ready(0, 1, 2)
	}
	status := func(flags ...string) (string, int) {
		return command(t, append([]string{"status", "--connect", f.peers()}, flags...)...)
	}
	metric := func(i int, name string) string {
		_, body, _ := request(t, "GET", f.url(i)+"/metrics", "", "", nil)
		_, rest, _ := strings.Cut(body, "\ndmalloc_backup_"+name+" ")
		value, _, _ := strings.Cut(rest, "\n")
		return value
	}
	start()
	f.shell(0, `m 100 as greeting; w greeting 5 hello; kv table accounts text int; kv put accounts alice 4711; `+
		`ns add todo; doc add todo/groceries {"text":"oat milk"}; reg w 7 seven`)
	const read = "r greeting 5; kv get accounts alice; doc r todo/groceries; reg r 7"
	if said, code := command(t, "shell", "--connect", f.address(0), "-c", "snap every 1s --to backups"); code == 0 || !strings.Contains(said, "absolute path") {
		t.Errorf("a relative path: status %d: %s", code, said)
	}

	if err := os.WriteFile(dir(2), nil, 0o600); err != nil { // also stops root, unlike a directory's mode
		t.Fatal(err)
	}
	f.shell(0, "snap every 1s --keep 2 --to /proc/self/cwd/backups")
	f.await("two failures", func() bool { return !slices.Contains([]string{"", "0", "1"}, metric(2, "failures_total")) })
	if said, code := status(); code == 0 || !strings.Contains(said, "backups are failing on node 2") || !strings.Contains(said, "not a directory") {
		t.Errorf("status %d: %s", code, said)
	}
	if said, _ := status("-o", "json"); !strings.Contains(said, `{"nodes":[2],"error":"cannot write a backup to`) {
		t.Errorf("status as JSON: %s", said)
	}
	if failing, last, lines := metric(2, "failing"), metric(2, "last_success_seconds"), strings.Count(f.log(2), "backup failed"); failing != "1" || last != "0" || lines != 1 {
		t.Errorf("failing is %q, the last success %q, and the log has %d lines", failing, last, lines)
	}
	if err := os.Remove(dir(2)); err != nil {
		t.Fatal(err)
	}
	f.awaitLog(2, "backup written")
	f.await("a healthy status", func() bool {
		said, code := status()
		return code == 0 && strings.Contains(said, "the latest backup was written to /proc/self/cwd/backups/dmalloc-")
	})
	if last := metric(2, "last_success_seconds"); last == "0" || last == "" {
		t.Errorf("the last success is %q", last)
	}
	if logs := f.log(0) + f.log(1) + f.log(2); !strings.Contains(logs, "snapshot stored") {
		t.Error("no node logged a snapshot")
	}

	f.kill(0, 1, 2)
	before := [][]string{files(0), files(1), files(2)}
	start()
	for i := range 3 {
		f.await(fmt.Sprint("two new files, and no others, on host ", i), func() bool {
			now := files(i)
			return len(now) == 2 && !slices.Contains(before[i], now[0])
		})
	}
	f.kill(0, 1, 2)

	newest := slices.Max(files(1))
	if said, code := command(t, "verify", newest); code != 0 || !strings.Contains(said, "1 register") {
		t.Errorf("verify: status %d: %s", code, said)
	}
	offline := filepath.Join(f.dir, "offline.snap")
	if said, code := command(t, "snap", "save", newest[len(newest)-len("01234567.snap"):len(newest)-len(".snap")], offline, "--data", f.dir); code != 0 {
		t.Errorf("snap save --data: status %d: %s", code, said)
	}
	a, _ := os.ReadFile(newest)
	if b, _ := os.ReadFile(offline); len(a) == 0 || string(a) != string(b) {
		t.Errorf("the backup has %d bytes, and differs from the %d exported from the data directories", len(a), len(b))
	}
	fresh := newFleet(t, 1)
	fresh.start(0)
	fresh.ready(0)
	said := fresh.shell(0, "snap load "+newest+"; snap restore last --yes; "+read)
	for _, want := range []string{"hello", "4711", "oat milk", "seven"} {
		if !strings.Contains(said, want) {
			t.Errorf("the new cluster lacks %q:\n%s", want, said)
		}
	}
}
