package snapshots

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpctest"
	"dmalloc/message"
)

// slowNodes is a cluster in which every node has the snapshot "a", and takes delay to say so.
type slowNodes struct {
	delay time.Duration
}

func withSnapshot() *message.Directory {
	d := rpctest.Directory()
	d.Snapshots = []message.Snapshot{{ID: "a", Companies: 1, Added: 9}}
	return d
}

func (s slowNodes) client() SnapshotClient {
	return New(rpctest.New(withSnapshot(), rpctest.Serving(withSnapshot(), s.answer)), Contents{})
}

func (s slowNodes) answer(ctx context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
	select {
	case <-time.After(s.delay):
		a := m.Answer(message.Done, "")
		a.Data = message.JSON([]message.Copy{{ID: "a", Companies: []message.CompanyID{1}}})
		return a, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// A repair waits for nodes that are busy with their own check. A listing does not.
func TestRepairWaitsForSlowNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sc := slowNodes{delay: 10 * time.Second}.client()
		if all, err := StatusExcept(t.Context(), sc, 1); err != nil || all[0].Copies != 2 {
			t.Errorf("before a repair: %+v, %v; want the copies of the 2 other nodes", all, err)
		}
		if all, err := sc.KeptSnapshots(t.Context()); err != nil || all[0].Unanswered != 3 || all[0].Copies != UnknownCopies || !all[0].AloneUnknown {
			t.Errorf("in a listing: %+v, %v; want an unknown number of copies, and an unknown size", all, err)
		}
	})
}

func TestUnknownIsNotZero(t *testing.T) {
	d := withSnapshot()
	has, lacks := []message.Copy{{ID: "a", Companies: []message.CompanyID{1}, Alone: 7}}, []message.Copy{}
	measuring := []message.Copy{{ID: "a", Companies: []message.CompanyID{1}, AloneUnknown: true}}
	for want, inventory := range map[string][][]message.Copy{
		`"copies":3,"wanted":3,"alone":7}`:                                      {has, has, has},
		`"copies":2,"wanted":3,"alone":7}`:                                      {has, has, lacks},
		`"copies":0,"wanted":3,"alone":0}`:                                      {lacks, lacks, lacks},
		`"copies":3,"wanted":3,"alone":9,"alone_unknown":true}`:                 {has, has, measuring},
		`"copies":2,"wanted":3,"alone":7,"unanswered":1}`:                       {has, has, nil},
		`"copies":-1,"wanted":3,"alone":9,"unanswered":1,"alone_unknown":true}`: {lacks, lacks, nil},
	} {
		status := summarizeCopies(d, inventory)[0]
		status.TotalSize = nil // TestTotalSizeIsNeverAGuess covers it
		if got := string(message.JSON(status)); !strings.HasSuffix(got, want) {
			t.Errorf("got %s, want it to end with %s", got, want)
		}
	}
}

// The size of a snapshot with tables is unknown until each of its companies has been measured.
func TestTotalSizeIsNeverAGuess(t *testing.T) {
	d := &message.Directory{Nodes: []message.Node{{ID: 0}}, Snapshots: []message.Snapshot{{ID: "a", Companies: 2, Size: 100}}}
	c := message.Copy{ID: "a", Companies: []message.CompanyID{1, 2}, TableCount: message.TableCount{Tables: 1}}
	for _, c.ValueSizes = range []map[message.CompanyID]uint64{nil, {1: 5}, {1: 5, 2: 0}} {
		got := summarizeCopies(d, [][]message.Copy{{c}})[0].TotalSize
		if known := len(c.ValueSizes) == 2; known != (got != nil) || known && *got != 105 {
			t.Errorf("%v: total size %s", c.ValueSizes, message.JSON(got))
		}
	}
}
