package daemon

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/server/observe/events"
)

func TestLogLevelsByPart(t *testing.T) {
	for _, c := range []struct {
		o    LogOptions
		want string
	}{
		{LogOptions{Level: slog.LevelInfo}, "broken down down retry"},
		{LogOptions{Level: slog.LevelDebug}, "vote broken down down retry retry"},
		{LogOptions{Level: slog.LevelError}, "broken"},
		{LogOptions{Level: slog.LevelWarn, Launched: true}, "vote broken retry"},
	} {
		var out bytes.Buffer
		log := NewLogger(&out, c.o)
		log.With("part", "raft/raft").Warn("vote")
		log.With("part", "raft/logdb").Error("broken")
		for _, text := range []string{"down", "down"} {
			log.With("part", events.Part).Warn(text)
		}
		for _, text := range []string{"retry", "retry"} {
			log.Warn(text)
		}
		var got []string
		for line := range strings.Lines(out.String()) {
			got = append(got, strings.TrimPrefix(strings.Fields(line)[2], "msg="))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: got %q, want %s", c.o, got, c.want)
		}
	}
}

func TestRepeats(t *testing.T) {
	p, now := &repeats{seen: map[string]*repeat{}}, time.Unix(0, 0)
	var logged []int
	try := func(after time.Duration) {
		now = now.Add(after)
		if dropped, keep := p.admit("a", now); keep {
			logged = append(logged, dropped)
		}
	}
	for range 3603 {
		try(time.Second)
	}
	try(repeatGap)
	try(repeatGap)
	if got := fmt.Sprint(logged); got != "[0 3599 2 0]" {
		t.Error(got)
	}
	for i := range 3 * maxRepeats {
		if _, keep := p.admit(fmt.Sprint(i), now); !keep || len(p.seen) > maxRepeats {
			t.Fatalf("line %d: kept %v, %d remembered", i, keep, len(p.seen))
		}
	}
}

type lineWriter chan string

func (w lineWriter) Write(p []byte) (int, error) {
	w <- string(p)
	return len(p), nil
}

func TestCaptureStderr(t *testing.T) {
	original, lines := os.Stderr, make(lineWriter, 1)
	if err := CaptureStderr(NewLogger(lines, LogOptions{JSON: true})); err != nil {
		t.Fatal(err)
	}
	captured := os.Stderr
	os.Stderr = original
	defer captured.Close()
	fmt.Fprintln(captured, "a \"child\"\x1b[2J")
	if line := <-lines; !strings.HasSuffix(line, `"text":"a \"child\"\u001b[2J"}`+"\n") {
		t.Error(line)
	}
}
