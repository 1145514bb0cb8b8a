package repl

import (
	"bytes"
	"io"
	"testing"
	"time"

	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

// movingSession is a cluster. The shell's node changes to the next of homes with each line.
type movingSession struct {
	*stub.Cluster
	homes []message.NodeID
}

func (m *movingSession) Home() message.NodeID { return m.homes[0] }

// movingLines is the terminal of a movingSession.
type movingLines struct {
	LineReader
	*movingSession
}

func (movingLines) Remember(string)            {}
func (movingLines) Ask(string) (string, error) { return "", io.EOF }

func (m movingLines) ReadLine() (string, error) {
	if len(m.homes) == 1 {
		return "", io.EOF
	}
	m.homes = m.homes[1:]
	return "", nil
}

func TestShellReportsSwitchingNodes(t *testing.T) {
	var said bytes.Buffer
	m := &movingSession{Cluster: stub.New(), homes: []message.NodeID{1, 1, 0, 0}}
	s := newShell(Options{Heap: m, now: time.Now}, newConsole(io.Discard, &said, nil, nil))
	s.readLoop(t.Context(), movingLines{movingSession: m}, func() {})
	s.Console.Flush()
	if want := "note: the shell switched from node 1 to node 0\n"; said.String() != want {
		t.Errorf("got %q, want %q", said.String(), want)
	}
}
