package background

import (
	"bytes"
	"os"
	"runtime/debug"
	"testing"
)

func TestLogIsBounded(t *testing.T) {
	dir := t.TempDir()
	c, err := NewClaim(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	l, err := c.OpenLog()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = debug.SetCrashOutput(nil, debug.CrashOptions{}) })
	for i := range byte(9) {
		if _, err := l.Write(bytes.Repeat([]byte{i}, maxLog/4)); err != nil {
			t.Fatal(err)
		}
	}
	current, _ := os.ReadFile(LogPath(dir))
	previous, _ := os.ReadFile(LogPath(dir) + ".1")
	if len(current) != maxLog/4 || current[0] != 8 || len(previous) != maxLog || previous[0] != 4 {
		t.Errorf("the logs have %d and %d bytes", len(current), len(previous))
	}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if !Owns(e.Name()) {
			t.Errorf("%s is not listed by Owns", e.Name())
		}
	}
}
