package owner

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/server/company/owner/tanlog"
)

func TestStoredLogScan(t *testing.T) {
	entries := func(term, first, last uint64) (u pb.Update) {
		for i := first; i <= last; i++ {
			u.EntriesToSave = append(u.EntriesToSave, pb.Entry{Term: term, Index: i})
		}
		return u
	}
	snapshot := func(term, index uint64) pb.Update { return pb.Update{Snapshot: pb.Snapshot{Term: term, Index: index}} }
	for _, x := range []struct {
		name    string
		base    uint64 // the index of the snapshot file
		records []pb.Update
		want    string // the last term and index, whether there is damage, and the spans
	}{
		{"a new leader overwrites a tail", 0, []pb.Update{entries(1, 1, 5), entries(1, 6, 9), entries(2, 4, 4)}, "2 4 false [{0 1 1 3} {0 3 4 4}]"},
		{"its own snapshot keeps later entries", 3, []pb.Update{entries(1, 1, 5), snapshot(1, 3)}, "1 5 false [{0 1 4 5}]"},
		{"a leader's snapshot replaces a conflicting log", 3, []pb.Update{entries(1, 1, 5), snapshot(2, 3)}, "2 3 false []"},
		{"a leader's snapshot bridges a gap", 7, []pb.Update{entries(1, 1, 2), snapshot(2, 7), entries(2, 8, 9)}, "2 9 false [{0 3 8 9}]"},
		{"that snapshot is lost", 0, []pb.Update{entries(1, 1, 2), snapshot(2, 7), entries(2, 8, 9)}, "1 2 true [{0 1 1 2}]"},
	} {
		var file []byte
		for _, u := range x.records {
			file = tanlog.AppendRecord(file, int64(len(file)), pb.MustMarshalTo(&u, make([]byte, 4096)))
		}
		s := &Stored{snapshot: tanlog.SnapshotFile{Index: x.base}, logs: []string{filepath.Join(t.TempDir(), "000002.log")}}
		if err := os.WriteFile(s.logs[0], file, 0o600); err != nil {
			t.Fatal(err)
		}
		damage := s.scan()
		if got := fmt.Sprint(s.Term, s.Index, damage != nil, s.spans); got != x.want {
			t.Errorf("%s: got %s, want %s", x.name, got, x.want)
		}
	}
}
