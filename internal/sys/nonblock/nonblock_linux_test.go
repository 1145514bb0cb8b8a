package nonblock

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"time"
)

func TestFileWaitsLikeItsOwner(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	_ = r.SetDeadline(time.Unix(1, 0))
	if _, err := Wrap(r).Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("after the deadline: %v", err)
	}
	_ = r.SetDeadline(time.Time{})
	sent := make([]byte, 1<<20) // more than the pipe holds
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer w.Close()
		_, _ = Wrap(w).Write(sent)
	}()
	if got, err := io.ReadAll(Wrap(r)); err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("read %d bytes: %v", len(got), err)
	}
}

// Callers put off work until the last turn, so every accepted Expect must be followed by one.
func TestPollingEnds(t *testing.T) {
	var p Poller
	if p.Expect() {
		t.Fatal("a Poller that does not run accepted a request")
	}
	ended := make(chan struct{})
	go p.Run(func(last bool) {
		if last {
			ended <- struct{}{}
		}
	})
	for range 3 {
		for !p.Expect() {
			time.Sleep(time.Millisecond)
		}
		<-ended
	}
}
