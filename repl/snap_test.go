package repl

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"dmalloc/internal/core/image"
	core "dmalloc/internal/core/past"
	"dmalloc/message"
)

// fakeWithSnapshot returns a heap that has one snapshot, and that snapshot's short ID.
func fakeWithSnapshot(t *testing.T) (*fake, string) {
	t.Helper()
	f := newFake()
	if status, _, err := runOn(t, f, Options{Commands: []string{"m 100; snap"}}); status != ExitOK {
		t.Fatal(err)
	}
	return f, shortID(f.snaps.list[0].ID)
}

func TestWrongSubcommandTakesNoSnapshot(t *testing.T) {
	f, id := fakeWithSnapshot(t)
	for line, advice := range map[string]string{
		"snap rollback last":                "`snap restore`",
		"snap rollback before the upgrade":  "`snap restore`",
		"snap rollback last --yes":          "`snap restore`",
		"snap roll back last":               "`snap restore`",
		"snap rollbak x":                    "`snap restore`",
		"snap restroe x":                    "`snap restore`",
		"snap RESTORE last":                 "`snap restore`",
		"snap rest " + id:                   "`snap restore`",
		"snap last restore":                 "`snap restore`",
		"snap delete last":                  "`snap rm`",
		"snap rn last":                      "`snap r",
		"snap export last heap.snap":        "`snap save`",
		"snap export " + id + " to my file": "`snap save`",
		"snap safe last heap.snap":          "`snap save`",
		"snap import heap.snap":             "`snap load`",
		"snap laod heap.snap":               "`snap load`",
		"snap list":                         "`snap ls`",
		"snap last":                         "`snap ls`",
		"snap " + id:                        "`snap ls`",
		"snap chekc":                        "`snap check`",
		"snap evry 1h":                      "`snap every`",
		"snap --without 2 list":             "`snap ls`",
		"snap mount " + id + " /mnt":        "`h snap`",
		"snap help":                         "`h snap`",
	} {
		status, _, err := runOn(t, f, Options{Commands: []string{line}})
		if status != ExitFailed || !strings.Contains(err, advice) || len(f.snaps.list) != 1 {
			t.Fatalf("%s: status %d and %d snapshots; want a refusal with %s, got: %s", line, status, len(f.snaps.list), advice, err)
		}
	}
}

func TestUnambiguousNotesAreKept(t *testing.T) {
	f, id := fakeWithSnapshot(t)
	for words, note := range map[string]string{`"rollback last"`: "rollback last", "as delete last": "delete last"} {
		if status, _, err := runOn(t, f, Options{Commands: []string{"snap " + words}}); status != ExitOK || f.snaps.list[len(f.snaps.list)-1].Note != note {
			t.Errorf("snap %s: %s", words, err)
		}
	}
	for _, note := range []string{"nightly", "backup", "first", "test", "v1.2", "safe point", "restored", "deleted old users", "before the upgrade", "before rollback",
		"before last migration", "last good", "after " + id, "release 2024", "deploy 3f9a2c1", "import of customers has finished", "checkpoint", "to be moved", strings.Repeat("x", 200)} {
		if status, _, err := runOn(t, f, Options{Commands: []string{"snap " + note}}); status != ExitOK || f.snaps.list[len(f.snaps.list)-1].Note != note {
			t.Errorf("snap %s: %s", note, err)
		}
	}
}

// Where the shell can look ahead, the results of all other commands go to standard error.
func TestPipedSnapshotIsAlone(t *testing.T) {
	script := t.TempDir() + "/backup"
	if err := os.WriteFile(script, []byte("snap\nsnap save last -\nsnap ls\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, output := range outputs {
		for _, o := range []Options{
			{Commands: []string{"snap; snap save last -; snap ls"}},
			{Commands: []string{"snap", "snap save last -", "snap ls"}},
			{Script: script},
			{In: strings.NewReader("snap; snap save last -\nsnap ls\n")},
		} {
			o.Output = output
			status, out, err := runOn(t, newFake(), o)
			if status != ExitOK || !strings.Contains(err, "copies") || !strings.Contains(err, "registers") {
				t.Errorf("%s, %q: status %d: %s", output, o.Commands, status, err)
			}
			checkSnapshotFile(t, out)
		}
	}
}

func TestSnapshotRefusesSharedOutput(t *testing.T) {
	f, _ := fakeWithSnapshot(t)
	name := t.TempDir() + "/both"
	both, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer both.Close()
	status := Run(t.Context(), Options{Heap: f, Out: both, Err: both, Commands: []string{"snap save last -"}})
	if got, _ := os.ReadFile(name); status != ExitFailed || !bytes.HasPrefix(got, []byte("error: ")) || !bytes.Contains(got, []byte("2>&1")) {
		t.Errorf("status %d: %q", status, got)
	}
}

// Commands from a pipe cannot be read ahead, so the snapshot is refused after other output.
func TestSnapshotRefusesUsedOutput(t *testing.T) {
	f, _ := fakeWithSnapshot(t)
	status, out, err := runOn(t, f, Options{In: strings.NewReader("echo hello\nsnap save last -\n")})
	if status != ExitFailed || out != "hello\n" || !strings.Contains(err, "earlier command") {
		t.Errorf("status %d, output %q: %s", status, out, err)
	}
	status, out, err = runOn(t, f, Options{Commands: []string{"snap save last -; snap ls; snap save last -"}})
	if status != ExitFailed || !strings.Contains(err, "earlier command") {
		t.Errorf("a second snapshot: status %d: %s", status, err)
	}
	checkSnapshotFile(t, out)
}

func checkSnapshotFile(t *testing.T, file string) {
	t.Helper()
	got, err := core.ReadFile(strings.NewReader(file), nil, image.NewShelf().Put)
	if err != nil || got.Bytes != uint64(len(file)) {
		t.Errorf("standard output has %d bytes and is not exactly one snapshot: %v", len(file), err)
	}
}

// The table format counts all changed keys and lists a few. JSON and CSV list all.
func TestDiffOfManyKeysIsShort(t *testing.T) {
	const keys = 1000
	f, _ := fakeWithSnapshot(t)
	f.snaps.tables = []message.Table{{Name: "t", ID: "0000000000000000", Key: "text", Types: []json.RawMessage{[]byte(`"int"`)}, Companies: 2}}
	for i := range keys {
		key := fmt.Appendf(make([]byte, message.TableID), "\x01\x1b[2J%04d\x00\x01", i)
		f.snaps.keys = append(f.snaps.keys, message.Item{Kind: message.SetKey, Key: key, Value: 1, Data: []byte{1}})
	}
	_, out, err := runOn(t, f, Options{Commands: []string{"snap diff last"}})
	if strings.Count(out, "\n") != 2+diffKeysShown || !strings.Contains(out, "added, 1000 keys added") || !strings.Contains(out, `key "\x1b[2J0000"`) || !strings.Contains(err, "980 are omitted") {
		t.Errorf("%s%s", out, err)
	}
	for _, output := range []string{"json", "csv"} {
		if _, out, err := runOn(t, f, Options{Output: output, Commands: []string{"snap diff last"}}); strings.Count(out, "key_added") != keys {
			t.Errorf("%s: %.300s%s", output, out, err)
		}
	}
}

func TestBackupsArePrivate(t *testing.T) {
	t.Chdir(t.TempDir())
	f, _ := fakeWithSnapshot(t)
	for _, command := range []string{"snap save last", "sysdump"} {
		if err := os.WriteFile("old", nil, 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod("old", 0o666); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"old", t.TempDir() + "/new"} {
			if status, _, err := runOn(t, f, Options{Commands: []string{command + " " + name}}); status != ExitOK {
				t.Fatal(err)
			}
			info, err := os.Stat(name)
			if err != nil {
				t.Fatal(err)
			}
			if info.Mode() != 0o600 {
				t.Errorf("%s %s: mode %v", command, name, info.Mode())
			}
		}
	}
}
