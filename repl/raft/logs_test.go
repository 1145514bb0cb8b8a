package raft

import (
	"strings"
	"testing"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/message"
)

func TestLegendExplainsOnlyWhatIsShown(t *testing.T) {
	for want, r := range map[string]raftlog.Replica{
		"":                              {Term: 2, Last: 1, Entries: []raftlog.Entry{{Index: 1, Term: 2}}},
		"a dot marks":                   {Term: 2, Last: 1, State: "dead"},
		"1:12 means 12 in generation 1": {Term: 1<<message.TermBits + 12},
	} {
		v := raftlog.View{Replicas: []raftlog.Replica{r}}
		_, rows := grid(v, []uint64{1})
		if got := strings.Join(legend(v, rows), ""); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
