package snapshots

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// writeTime ends between two polls, so that the last report does not depend on which timer fires first.
const writeTime = time.Hour + monitorPoll/2

// writingNode takes an hour to write a cut, at 1 MiB per second, but gets stuck after working for some time.
type writingNode struct {
	begin   time.Time
	working time.Duration
}

func (w writingNode) answer(ctx context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
	a := m.Answer(message.Done, "")
	if m.Token == 0 {
		work := uint64(min(time.Since(w.begin), w.working)/time.Second) << 20
		a.Data = message.JSON(message.Copy{Work: &work})
		return a, nil
	}
	if !wait.Sleep(ctx, writeTime) {
		return nil, ctx.Err()
	}
	a.Data = message.JSON(message.Kept{Image: image.Name{}.String()})
	return a, nil
}

func TestSnapshotWaitsWhileNodesMakeProgress(t *testing.T) {
	for _, c := range []struct {
		node   writingNode
		took   time.Duration
		code   message.Code
		report string
	}{
		{writingNode{working: time.Hour}, writeTime, message.Done, "writing, 3599 MiB so far"},
		{writingNode{working: 11 * time.Second}, 11*time.Second + stallTimeout, message.Unavailable, "writing, 10 MiB so far"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var report atomic.Value
			ctx := wait.WithProgress(wait.WithStepTimeout(t.Context(), time.Second), func(f string, args ...any) { report.Store(fmt.Sprintf(f, args...)) })
			c.node.begin = time.Now()
			cut := consistentCut{dir: &message.Directory{Nodes: make([]message.Node, 1)}, companies: []message.Company{{ID: 1, Owners: make([]message.Owner, 1)}}, token: 1}
			_, err := clientOf(c.node).awaitImages(ctx, cut, "writing")
			if took := time.Since(c.node.begin); took != c.took || message.CodeOf(err) != c.code || report.Load() != c.report {
				t.Errorf("%+v: ended after %v of simulated time with %v; the last report was %q", c, took, err, report.Load())
			}
			if err != nil && !strings.Contains(err.Error(), "node 0: no progress for 30s") {
				t.Error(err)
			}
		})
	}
}
