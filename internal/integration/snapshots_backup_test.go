package integration_test

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Nodes that share a directory write one file between them. A node that was down catches up with the newest snapshot.
func TestBackupToSharedDirectory(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3, testcluster.Companies(1))
		dir := t.TempDir()
		if w := a.Send(0, `PUT /v1/snapshot-schedule {"every_ms":3600000,"keep":2,"to":"~/backups"}`); !strings.Contains(w.Body.String(), "absolute path") {
			t.Errorf("a relative path: %d %s", w.Code, w.Body)
		}
		a.Stop(2)
		for range 2 { // as after a lost reply
			a.Do(t, `PUT /v1/snapshot-schedule {"every_ms":3600000,"keep":2,"to":`+string(message.JSON(dir))+`}`)
		}
		has := func(node message.NodeID) func() bool {
			return func() bool { b := a.Nodes[node].Status().Backup; return b != nil && b.File != "" && b.Error == "" }
		}
		a.Wait("the file of node 0", has(0))
		a.Wait("the file of node 1", has(1))
		a.Start(2)
		a.Wait("the file of node 2", has(2))
		if files, _ := filepath.Glob(filepath.Join(dir, "*")); len(files) != 1 || files[0] != a.Nodes[2].Status().Backup.File {
			t.Errorf("the directory has %q", files)
		}
	})
}

// Without a majority no node leads, yet the survivor reports the missing snapshot. The schedule resumes with the majority.
func TestScheduleWithoutMajority(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Companies(1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := c.Heap().Schedule(ctx, message.Schedule{EveryMS: 1000, Keep: 2}); err != nil {
			t.Fatal(err)
		}
		backup := func() message.BackupStatus {
			if b := c.Nodes[0].Status().Backup; b != nil {
				return *b
			}
			return message.BackupStatus{}
		}
		c.Wait("a snapshot", func() bool { return backup().LastMS > 0 })
		c.Stop(1)
		c.Stop(2)
		c.Wait("the failure", func() bool { return backup().Error != "" })
		failed := backup()
		t.Log(failed.Error)
		c.Start(1)
		c.Wait("the next snapshot", func() bool { b := backup(); return b.Error == "" && b.LastMS > failed.LastMS })
	})
}
