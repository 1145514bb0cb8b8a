package integration_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/repl"
)

// A repeated restore of a file leaves the file's data, in every way of writing it. Each call of do is a new shell.
func TestRepeatedRestoreOfFile(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 1, testcluster.Companies(1))
		file := filepath.Join(t.TempDir(), "backup.snap")
		l.do("m 100 as a; w a 5 saved; reg w 1 x; snap; snap save last " + file)
		id := l.snapshots()[0].ID
		for _, restore := range []string{"last", "last", file} {
			l.do("w a 5 later")
			if restore == "last" {
				l.do("snap; snap load " + file)
			}
			if out := l.do("snap restore " + restore + "; r a 5"); !strings.Contains(out, "saved") {
				t.Fatalf("after `snap restore %s`: %s", restore, out)
			}
		}
		l.do("snap load " + file)
		listed := len(l.snapshots())
		if out := l.do("snap load " + file); !strings.Contains(out, id[:8]+" already exists") || len(l.snapshots()) != listed {
			t.Errorf("loading the last snapshot again: %s%+v", out, l.snapshots())
		}
		if last := l.snapshots()[listed-1].ID; last != id {
			t.Errorf("last is %s, want %s", last, id)
		}
	})
}

// The form of the word, and not the working directory, decides between a snapshot and a file.
func TestRestoreSaysWhatItRestores(t *testing.T) {
	shellTestAlone(t, func(t *testing.T, l *shellLauncher) {
		t.Chdir(t.TempDir())
		l.do("m 100 as a; w a 5 first; snap; snap save last last; w a 5 other; snap; w a 5 third")
		file := testcluster.Must[[]byte](t)(os.ReadFile("last"))
		for _, step := range []struct{ word, data, said string }{
			{"last", "other", "for the file, write ./last"},
			{"last", "third", "this undid the restore of"},
			{"nothing.snap", "third", "neither a snapshot ID nor a file"},
			{"./last", "first", ""},
			{"last", "third", ""},
			{"-", "first", ""},
		} {
			_, out, said := l.run(repl.Options{In: bytes.NewReader(file)}, "snap restore "+step.word+"; r a 5")
			if !strings.Contains(out, step.data) || !strings.Contains(said, step.said) {
				t.Fatalf("%+v: %s%s", step, out, said)
			}
		}
	})
}

// Loading an old backup does not make it the schedule's newest, which nodes write as a file and retain longest.
func TestLoadKeepsOrderOfSchedule(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		file := filepath.Join(t.TempDir(), "backup.snap")
		l.do("m 100; snap every 1s")
		for len(l.snapshots()) < 2 {
			time.Sleep(100 * time.Millisecond)
		}
		l.do("snap every 1h")
		before := l.snapshots()
		for i, scheduled := range []bool{false, true} {
			l.do("snap save " + before[i].ID + " " + file + "; snap load " + file)
			if last := l.snapshots()[1]; last.ID != before[i].ID || last.Scheduled != scheduled {
				t.Errorf("after loading snapshot %d, the last is %+v", i, last)
			}
		}
	})
}
