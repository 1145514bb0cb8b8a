package integration_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/repl"
)

// runScript returns all that a script prints and says.
func (l *shellLauncher) runScript(script string) string {
	_, out, said := l.run(repl.Options{In: strings.NewReader(script), Timeout: time.Minute})
	return out + said
}

// REPL9: `last` does not fall back to an older snapshot.
func TestShellLastSnapshotAfterAFailure(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		saved := filepath.Join(t.TempDir(), "saved")
		l.do("kv table t text int; m 8 as block; w block 3 old; snap; w block 3 new; snap save last " + saved)

		for failure, why := range map[string]string{
			"snap load " + saved + ".missing":    "`snap load` failed",
			"snap load":                          "`snap load` failed",
			"snap --without x":                   "`snap` failed",
			"snap as":                            "`snap as` failed",
			"snap restore " + saved + ".missing": "`snap restore` failed",
		} {
			for _, use := range []string{"snap restore last", "snap rm last", "snap r last block", "snap save last " + saved, "kv export t - --snapshot last"} {
				wantText(t, failure+"; "+use, l.runScript(failure+"\n"+use), "`last` is not set, because "+why, "`snap ls`")
			}
		}
		const goOn = "\nset yes on" // a mistake with a file name would otherwise stop every change
		for _, mistake := range []string{"snpa load " + saved + goOn, "load " + saved + goOn, "snap laod " + saved + goOn, "snap list", "watch --times 1 snap list"} {
			for _, change := range []string{"snap restore last", "snap rm last"} {
				said := l.runScript(mistake + "\n" + change + "\nsnap r last block 3")
				wantText(t, mistake+"; "+change, said, "`last` may be out of date", "old")
			}
		}
		wantText(t, "the heap after the refusals", l.do("r block 3"), "new")

		for _, success := range []string{"snap", "snap as text", "snap load " + saved, "snap restore " + saved + " --yes"} {
			wantTexts(t, success, l.runScript("snap load\n"+success+"\nsnap t last"), "!is not set", "block")
		}
	})
}

// REPL9: `_` has no value while `m` is pending, and only the latest command gives it one.
func TestShellLastAddressDuringAHold(t *testing.T) {
	const pending = "_ is not set, because `m` is still pending; run `raft step` or `raft release`"
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1))
		l.do("m 16 as keep; w keep 8 precious")

		for _, tt := range []struct{ script, want string }{
			{"m 100\nw _ 5 hello\nraft release", pending},
			{"m 100\nf _\nraft release\nw _ 5 hello\nr _ 5", "\nhello"},
			{"m 100\nm 200\nraft release\nd _", ": 200 bytes"},
			{"m 100\nm none\nraft release\nw _ 5 hello", "_ is not set, because `m` failed"},
			{"m 100\nblok\nraft release\nw _ 5 hello", "_ may be out of date"},
			{"m 100\nd keep\nraft release\nr _ 8", "\nprecious"},
			{"m 16 as bar\nr bar\nraft release", "no allocation is named \"bar\" yet, because `m` is still pending; run `raft step`"},
			{"m 16 as baz\nr other\nraft release", "no allocation is named \"other\"; run `name ls`"},
			{"m 16 as gone\nraft release\nf gone\nr gone", "no allocation is named \"gone\"; run `name ls`"},
			{"m 1000GiB\nraft release\nw _ 5 hello", "_ is not set, because `m`"},
		} {
			wantText(t, tt.script, l.runScript("d keep\nraft hold\n"+tt.script), tt.want)
			wantText(t, fmt.Sprintf("the earlier block after %q", tt.script), l.do("r keep 8"), "precious")
		}
	})
}

func TestShellOffsetBeyondAName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1))
		l.do("m 4k as first; m 4k as second; w second 6 secret; w first+4090 6 inside; snap")

		wantText(t, "who", l.do("who first+4096"), l.do("who second"))
		for _, read := range []string{"r first+4096 6", "snap r last first+4096 6", "snap r last first+4096"} {
			wantTexts(t, read, l.runScript(read), "first+4096 is beyond the end of that allocation", "!secret")
		}
		wantText(t, "the last bytes", l.do("snap r last first+4090 6"), "inside")
	})
}
