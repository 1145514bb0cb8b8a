package atomicfile

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// recorder records the steps of a replacement, and fails some of them.
type recorder struct{ steps, failing []string }

func (r *recorder) step(name string) error {
	if r.steps = append(r.steps, name); slices.Contains(r.failing, name) {
		return errors.New(name)
	}
	return nil
}

func (r *recorder) Write(b []byte) (int, error) { return len(b), r.step("write") }
func (r *recorder) Sync() error                 { return r.step("sync") }
func (r *recorder) Close() error                { return r.step("close") }

func TestReplaceSteps(t *testing.T) {
	for _, c := range []struct {
		o             Options
		failing, want string
	}{
		{Options{}, "", "write sync close rename syncdir"},
		{Options{}, "write close remove", "write close remove: write"},
		{Options{}, "sync", "write sync close remove: sync"},
		{Options{}, "close", "write sync close remove: close"},
		{Options{}, "rename", "write sync close rename remove: rename"},
		{Options{}, "syncdir", "write sync close rename syncdir: syncdir"},
		{Options{NoSync: true}, "", "write close rename syncdir"},
		{Options{KeepOpen: true}, "", "write sync rename syncdir"},
		{Options{KeepOpen: true}, "rename", "write sync rename close remove: rename"},
		{Options{KeepOpen: true}, "syncdir", "write sync rename syncdir close: syncdir"},
	} {
		r := &recorder{failing: strings.Fields(c.failing)}
		c.o.Rename = func(_, _ string) error { return r.step("rename") }
		c.o.Remove = func(string) error { return r.step("remove") }
		c.o.SyncDir = func(string) error { return r.step("syncdir") }
		err := Replace("file", "file.tmp", r, c.o, Bytes(nil))
		got := strings.Join(r.steps, " ")
		if err != nil {
			got += ": " + err.Error()
		}
		if got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
