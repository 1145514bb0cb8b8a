package audit

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

func newLog() (*Log, *strings.Builder) {
	out := new(strings.Builder)
	return New(slog.New(slog.NewTextHandler(out, nil)), func() *message.Directory { return new(message.Directory) }), out
}

// AUDIT2
func TestFloodIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, out := newLog()
		for range 10 {
			for range 1000 {
				l.Refused(Request{Name: "connect"}, "no token")
			}
			time.Sleep(interval)
		}
		if n := strings.Count(out.String(), "\n"); n != burst+9 || strings.Count(out.String(), " omitted=999\n") != 8 {
			t.Errorf("%d lines:\n%s", n, out)
		}
		out.Reset()
		l.Refused(Request{}, "takes the last line")
		l.Finished(Request{Name: "RESTORE"}, true, "done")
		if !strings.Contains(out.String(), "RESTORE") {
			t.Error("refusals have crowded out an administrative request")
		}
	})
}

// AUDIT1 and AUDIT3, for every operation and for data that is valid or not.
func TestLinesHaveNoBodiesAndAreShort(t *testing.T) {
	hostile := "\n\x1b[2J" + strings.Repeat("x", 5000)
	remote := message.Table{Name: hostile, Pager: &message.Pager{Kind: "remote", Options: []byte(`{"url":"http://me:s3cret@hq.example"}`)}}
	put := message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: []byte("12345678\x01" + hostile[:900]), Value: 1, Data: []byte("s3cret")})
	for op := message.NONE; op.Valid(); op++ {
		for _, data := range [][]byte{nil, []byte(hostile), message.JSON(remote), put} {
			l, out := newLog()
			m := message.New(op)
			if m.Data = data; op == message.FORGET || op == message.CHECK || op == message.JOBDROP { // their data is a name
				m.Data = []byte(hostile)
			}
			l.Watch(transport.Peer{}, m, func(*message.Message) {})(m.Answer(message.Done, ""))
			l.Answered(m, message.Done, SlowAfter)
			for line := range strings.Lines(out.String()) {
				if !strings.HasPrefix(line, "time=") || len(line) > 600 || strings.Contains(line, "s3cret") || strings.Contains(line, "\x1b") {
					t.Errorf("%s logs %q", op, line)
				}
			}
		}
	}
}

func TestFaultExchangeIsRoutine(t *testing.T) {
	m := message.New(message.FAULT)
	if !isAdministrative(m) {
		t.Error("a new fault is not logged")
	}
	if m.Size = message.FaultExchange; isAdministrative(m) {
		t.Error("each exchange is logged")
	}
	if m.Data = message.JSON(message.FaultRequest{Fault: "disk full 1"}); !isAdministrative(m) {
		t.Error("a fault that a launcher would inject passes as an exchange")
	}
}
