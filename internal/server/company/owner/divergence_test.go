package owner

import (
	"testing"

	pb "github.com/lni/dragonboat/v4/raftpb"
)

func TestContradictedBy(t *testing.T) {
	var c lastCommitted
	c.note(5, 100, 3)
	for name, x := range map[string]struct {
		m    pb.Message
		want uint64
	}{
		"the next entry":                  {pb.Message{Term: 6, LogIndex: 100, LogTerm: 3, Entries: []pb.Entry{{Index: 101, Term: 6}}}, 0},
		"a resent older entry":            {pb.Message{Term: 5, LogIndex: 40, LogTerm: 2, Entries: []pb.Entry{{Index: 41, Term: 3}}}, 0},
		"the start of the log":            {pb.Message{Term: 5, Entries: []pb.Entry{{Index: 1, Term: 1}}}, 0},
		"a deposed leader":                {pb.Message{Term: 4, LogIndex: 99, LogTerm: 2, Entries: []pb.Entry{{Index: 100, Term: 4}}}, 0},
		"a newer term at an older index":  {pb.Message{Term: 6, LogIndex: 50, LogTerm: 3, Entries: []pb.Entry{{Index: 51, Term: 6}}}, 51},
		"an older term at a newer index":  {pb.Message{Term: 6, LogIndex: 120, LogTerm: 2}, 120},
		"a leader whose log ends earlier": {pb.Message{Term: 5, LogIndex: 100}, 100},
	} {
		if got := c.contradictedBy(&x.m); got != x.want {
			t.Errorf("%s: entry %d conflicts, want %d", name, got, x.want)
		}
	}
}
