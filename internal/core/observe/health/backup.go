package health

import (
	"slices"

	"dmalloc/message"
)

// Backup is the status of scheduled snapshots and their backup files.
type Backup struct {
	message.Schedule
	// LastMS is when the newest scheduled snapshot was taken, in Unix milliseconds, or 0 if there is none. If the schedule
	// writes files, only a snapshot that a reachable node has as a file counts.
	LastMS   int64            `json:"last_ms"`
	File     string           `json:"file,omitempty"`  // the path of that file
	Nodes    []message.NodeID `json:"nodes,omitempty"` // that have the file
	Failures []BackupFailure  `json:"failures"`
}

// BackupFailure is why the last attempt failed on some nodes.
type BackupFailure struct {
	Nodes []message.NodeID `json:"nodes"`
	Error string           `json:"error"`
}

// backups reports on the schedule, and returns what the verdict says if it is failing.
func (ev *evaluator) backups() (b *Backup, parts []string) {
	if ev.d.Schedule == nil {
		return nil, nil
	}

	b = &Backup{Schedule: *ev.d.Schedule, Failures: []BackupFailure{}}
	for _, s := range ev.d.Snapshots {
		if s.Scheduled && b.To == "" { // without files, the snapshot itself counts as the backup
			b.LastMS = s.TakenMS
		}
	}

	var failing []message.NodeID
	for _, n := range ev.report.Nodes {
		s, answers := ev.answers(n.ID)
		if !answers || s.Backup == nil {
			continue
		}
		b.addFile(n.ID, s.Backup)
		if s.Backup.Error != "" {
			failing = append(failing, n.ID)
			b.addFailure(n.ID, s.Backup.Error)
		}
	}

	for _, f := range b.Failures {
		ev.warn("the scheduled backup failed on %s: %s", nodes(f.Nodes), f.Error)
	}
	if len(failing) == 0 {
		return b, nil
	}
	return b, []string{"scheduled backups are failing on " + nodes(failing)}
}

// addFile records the latest backup file of node n, unless a newer one is known.
func (b *Backup) addFile(n message.NodeID, s *message.BackupStatus) {
	switch {
	case s.File == "" || b.To == "":
	case s.File == b.File:
		b.Nodes = append(b.Nodes, n)
	case s.LastMS > b.LastMS:
		b.LastMS = s.LastMS
		b.File = s.File
		b.Nodes = []message.NodeID{n}
	}
}

// addFailure records why the last backup failed on node n. Nodes with the same error share an entry.
func (b *Backup) addFailure(n message.NodeID, why string) {
	i := slices.IndexFunc(b.Failures, func(f BackupFailure) bool { return f.Error == why })
	if i < 0 {
		i = len(b.Failures)
		b.Failures = append(b.Failures, BackupFailure{Error: why})
	}
	b.Failures[i].Nodes = append(b.Failures[i].Nodes, n)
}

// Text is a line that says where the newest backup file is. It is empty if there is none, or if b is nil.
func (b *Backup) Text() string {
	if b == nil || b.File == "" {
		return ""
	}
	return "the latest backup was written to " + b.File + " on " + nodes(b.Nodes) + "\n"
}
