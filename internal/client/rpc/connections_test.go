package rpc

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// recordingSink records the tag and error with which a request ended.
type recordingSink struct {
	tag  uint64
	err  error
	done chan struct{}
}

func (*recordingSink) Alive(uint64) {}

func (s *recordingSink) Done(tag uint64, _ *message.Message, err error) {
	s.tag, s.err = tag, err
	close(s.done)
}

// With a topology, a client uses one entry node, and moves to the next when it fails. The caller still gets the error.
func TestEntryNodeFailoverWhenDown(t *testing.T) {
	for name, c := range map[string]struct {
		topology []message.Edge
		moves    int64
	}{
		"with a topology": {[]message.Edge{{A: 0, B: 1}, {A: 1, B: 2}}, 1},
		"without":         {nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			tr, err := transport.New(transport.Config{Self: message.NoNode, Dial: func(context.Context, string) (net.Conn, error) { return nil, errGone }})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = tr.Close() }()
			d := threeNodes()
			d.Settings.Topology = c.topology
			for i := range d.Nodes {
				d.Nodes[i].Address = "127.0.0.1:1"
			}
			w := &Connections{Transport: tr}
			w.SetDirectory(d)
			s := &recordingSink{done: make(chan struct{})}
			w.Ask(0, message.New(message.TEST), s, 7)
			<-s.done
			if s.tag != 7 || s.err == nil || w.entryMoves.Load() != c.moves {
				t.Errorf("completed tag %d: %v; moved %d times, want %d", s.tag, s.err, w.entryMoves.Load(), c.moves)
			}
		})
	}
}

// A frozen node keeps its connections open, so no request fails. The client must still move to the next entry node.
func TestEntryNodeFailoverWhenFrozen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, err := transport.New(transport.Config{Self: message.NoNode, Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, errGone
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = tr.Close() }()
		d := threeNodes()
		d.Settings.Topology = []message.Edge{{A: 0, B: 1}, {A: 1, B: 2}}
		for i := range d.Nodes {
			d.Nodes[i].Address = "127.0.0.1:1"
		}
		w := &Connections{Transport: tr}
		w.SetDirectory(d)
		begin := time.Now()
		for w.entryMoves.Load() == 0 {
			w.Forget(w.Ask(1, message.New(message.TEST), transport.Funcs(nil, func(*message.Message, error) {}), 0))
			time.Sleep(100 * time.Millisecond)
		}
		if took := time.Since(begin); took > time.Second {
			t.Errorf("it took %s", took)
		}
	})
}

var errGone = errors.New("connection refused")

func threeNodes() *message.Directory {
	return &message.Directory{Nodes: []message.Node{{ID: 0}, {ID: 1}, {ID: 2}}}
}
