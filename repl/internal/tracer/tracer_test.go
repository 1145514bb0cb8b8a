package tracer

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/server/observe/recorder"
	"dmalloc/message"
)

// remote is a cluster on other machines. Node 0 is 2 ms away, and its clock is an hour ahead. The others cannot be traced.
type remote struct{ recorder *recorder.Recorder }

func (remote) Directory(context.Context) (*message.Directory, error) {
	return &message.Directory{Nodes: []message.Node{{ID: 0}, {ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}}, nil
}

func (r remote) Ask(ctx context.Context, n message.NodeID, m *message.Message) (a *message.Message, err error) {
	switch n {
	case 1:
		return nil, message.Errorf(message.Forbidden, "")
	case 2, 3:
		return nil, message.Errorf(message.Unavailable, "")
	case 4: // paused
		<-ctx.Done()
		return nil, ctx.Err()
	}
	time.Sleep(2 * time.Millisecond)
	r.recorder.Handle(m, func(reply *message.Message) { a = reply })
	time.Sleep(2 * time.Millisecond)
	b, err := new(trace.Cursor).Read(a)
	hour := time.Hour.Microseconds()
	b.Host, b.NowUS, b.SinceUS = "another machine", b.NowUS+hour, b.SinceUS+hour
	for i := range b.Events {
		b.Events[i].US += hour
	}
	a.Data = message.JSON(b)
	return a, err
}

func TestOtherClocksAndMissingNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := remote{recorder.New(0, false)}
		tr := Start(t.Context(), c, nil)
		m := message.New(message.READ)
		m.Target, m.Company = 0, 1
		tr.Observe(client.Event{Message: m})
		time.Sleep(2 * time.Millisecond)
		reply := c.recorder.Serve(m, func(a *message.Message) {
			time.Sleep(2 * time.Millisecond)
			tr.Observe(client.Event{Message: a})
		})
		time.Sleep(time.Minute)
		reply(m.Answer(message.Done, ""))
		got := tr.Finish(t.Context(), 0)

		if len(got.Steps) != 2 || *got.Steps[0].ArrivedUS != 2000 || got.Steps[1].Node != 0 || got.Steps[1].US != 60_002_000 {
			t.Errorf("the steps:\n%s", got.Text(0))
		}
		if !slices.Equal(got.Missing, []message.NodeID{1, 2, 3, 4}) {
			t.Errorf("missing: %v", got.Missing)
		}
		notes := strings.Join(got.Notes, "\n")
		for _, want := range []string{"estimates (±2.001 ms)", "n1 are missing: recording needs the admin role", "n2, n3, n4 are missing: down"} {
			if !strings.Contains(notes, want) {
				t.Errorf("no %q in\n%s", want, notes)
			}
		}
	})
}
