package lastsnapshot

import (
	"context"

	"dmalloc/message"
	"dmalloc/repl"
)

// Finder is what Find needs of a cluster.
type Finder interface {
	// FindSnapshot returns the snapshot whose ID starts with begin, or the newest for message.LastSnapshot.
	FindSnapshot(ctx context.Context, begin string) (message.Snapshot, error)
}

// meanings maps message.LastSnapshot to the ID of the shell's own snapshot, if it has one.
type meanings map[string]string

// Set makes `last` mean the snapshot with this ID.
func Set(s *repl.Shell, id string) {
	repl.StateOf[meanings](s)[message.LastSnapshot] = id
	s.SetReference(repl.LastSnapshot)
}

// Removed records that the shell has removed a snapshot. If that was `last`, the word means the cluster's newest again.
func Removed(s *repl.Shell, id string) {
	if own := repl.StateOf[meanings](s); own[message.LastSnapshot] == id {
		clear(own)
	}
}

// Find returns the snapshot that w names.
func Find(s *repl.Shell, c *repl.Call, cluster Finder, w repl.Word) (message.Snapshot, error) {
	if err := s.CheckSnapshotWord(w); err != nil { // fails for `last` if that is unset
		return message.Snapshot{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	id, isOwn := repl.StateOf[meanings](s)[w.Text]
	if !isOwn {
		return cluster.FindSnapshot(ctx, w.Text)
	}

	x, err := cluster.FindSnapshot(ctx, id)
	if message.CodeOf(err) == message.Missing {
		err = message.Errorf(message.Missing, "`last` is snapshot %.8s, which has been removed; run `snap ls`, and give the ID of a snapshot", id)
	}
	return x, err
}
