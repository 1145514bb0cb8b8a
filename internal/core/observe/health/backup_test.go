package health

import (
	"slices"
	"testing"

	"dmalloc/message"
)

func TestBackupFailuresDegrade(t *testing.T) {
	v := healthyView(3)
	if r := Evaluate(v); r.Backup != nil || r.Backup.Text() != "" {
		t.Errorf("without a schedule: %+v", r.Backup)
	}
	v.Directory.Schedule = &message.Schedule{EveryMS: 1000, Keep: 1, To: "/b"}
	say := func(node message.NodeID, b message.BackupStatus) {
		s := v.Statuses[node]
		s.Backup = &b
		v.Statuses[node] = s
	}
	good, bad := message.BackupStatus{LastMS: 2, File: "/b/new"}, message.BackupStatus{LastMS: 1, File: "/b/old", Error: "disk full"}
	say(0, bad)
	say(1, good)
	say(2, bad)
	r := Evaluate(v)
	if r.State != Degraded || r.Verdict != "degraded: scheduled backups are failing on nodes 0,2" || r.Backup.Text() != "the latest backup was written to /b/new on node 1\n" ||
		!slices.Equal(r.Warnings, []string{"the scheduled backup failed on nodes 0,2: disk full"}) {
		t.Errorf("%s, %q, %+v", r.Verdict, r.Warnings, r.Backup)
	}
	say(0, good)
	say(2, good)
	if r := Evaluate(v); r.State != Healthy || len(r.Warnings) > 0 || len(r.Backup.Nodes) != 3 {
		t.Errorf("after a success: %s, %q, %+v", r.Verdict, r.Warnings, r.Backup)
	}
}
