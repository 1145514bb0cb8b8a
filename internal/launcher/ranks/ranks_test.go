package ranks

import (
	"bufio"
	"bytes"
	"encoding/gob"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
)

// No input from a remote shell makes the launcher panic or block.
func FuzzLink(f *testing.F) {
	for _, frames := range [][]frame{
		{{Kind: ready, Text: "heap"}, {Kind: chunk, N: stdout, Data: []byte("hi")}, {}, {Kind: finished}},
		{{Kind: chunk, N: streams}},
		{{Kind: consumed}},
		slices.Repeat([]frame{{Kind: chunk, N: stderr}}, window+1),
	} {
		b := bytes.NewBufferString("Welcome!\nno newline" + greeting + version + "\n")
		out := gob.NewEncoder(b)
		for _, frame := range frames {
			_ = out.Encode(frame)
		}
		f.Add(b.Bytes())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bufio.NewReader(bytes.NewReader(b))
		if awaitGreeting(r) == nil {
			newLink(t.Context()).run(r, io.Discard, func(frame) {})
		} else if first, _, _ := bytes.Cut(b, []byte("\n")); len(first) < len(b) && string(first) == greeting+version {
			t.Error("the greeting was refused")
		}
	})
}

func TestOtherVersion(t *testing.T) {
	if err := awaitGreeting(bufio.NewReader(strings.NewReader(greeting + "0\n"))); err == nil || !strings.Contains(err.Error(), "different version") {
		t.Errorf("got %v", err)
	}
}

// RANKS2, RANKS3: a link survives unread output and a suspended peer, but not silence.
func TestHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(t.Context()), newLink(t.Context())
		fromA, toB := io.Pipe()
		fromB, toA := io.Pipe()
		defer toA.Close()
		defer toB.Close()
		go a.run(fromB, toB, nil)
		go b.run(fromA, toA, nil)
		go a.sendStream(stdout, bytes.NewReader(make([]byte, 10*maxChunk)))
		if time.Sleep(time.Hour); a.ctx.Err() != nil || b.ctx.Err() != nil || len(b.chunks[stdout]) != window {
			t.Fatalf("with unread output: %v, %v, %d chunks", a.ctx.Err(), b.ctx.Err(), len(b.chunks[stdout]))
		}
		a.patient.Store(true)
		b.fail(io.EOF)
		if time.Sleep(time.Hour); a.ctx.Err() != nil {
			t.Fatal("a patient link has failed")
		}
		a.patient.Store(false)
		if time.Sleep((maxMissed + 2) * heartbeatInterval); a.ctx.Err() == nil {
			t.Fatal("a silent link has not failed")
		}
	})
}

// merge forwards streams at the same time, in chunks of the given size.
func merge(size int, streams ...[]byte) []byte {
	var merged bytes.Buffer
	o := &output{w: &merged}
	var all sync.WaitGroup
	for _, data := range streams {
		chunks := make(chan []byte)
		all.Go(func() { o.forward(chunks, func() {}) })
		all.Go(func() {
			defer close(chunks)
			for c := range slices.Chunk(data, size) {
				chunks <- c
			}
		})
	}
	all.Wait()
	return merged.Bytes()
}

// RANKS4: one stream is unchanged, and several keep their lines.
func FuzzOutput(f *testing.F) {
	f.Add([]byte("one\ntwo\n\nlast"), []byte("\x00\xff\r\nend"), uint16(2), false)
	f.Add([]byte("a\nb"), []byte("c\n"), uint16(5000), true)
	f.Fuzz(func(t *testing.T, a, b []byte, size uint16, long bool) {
		if long {
			a, b, size = append(bytes.Repeat([]byte("a"), 3*maxLine), a...), append(bytes.Repeat([]byte("b"), 2*maxLine), b...), size|1024
		}
		lines := func(streams ...[]byte) (all []string) {
			for _, s := range streams {
				for line := range strings.Lines(string(s)) {
					all = append(all, strings.TrimSuffix(line, "\n"))
				}
			}
			slices.Sort(all)
			return all
		}
		synctest.Test(t, func(t *testing.T) {
			if !bytes.Equal(merge(int(size)+1, a), a) {
				t.Error("a single stream has changed")
			}
			if !slices.Equal(lines(merge(int(size)+1, a, b)), lines(a, b)) {
				t.Error("the lines have changed")
			}
		})
	})
}

// A rank that stalls in a long line may be waiting for the rank that it blocks.
func TestStalledLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var merged bytes.Buffer
		o := &output{w: &merged}
		slow := make(chan []byte)
		defer close(slow)
		go o.forward(slow, func() {})
		slow <- make([]byte, maxLine+1)
		time.Sleep(2 * maxStall)
		(&source{to: o}).add([]byte("other\n"))
		if rest := merged.String()[maxLine+1:]; rest != "\nother\n" {
			t.Errorf("the long line is followed by %q", rest)
		}
	})
}

// An unfinished line is shown after a moment, unless it is only the end of a full buffer.
func TestPrompts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var merged bytes.Buffer
		o, chunks := &output{w: &merged}, make(chan []byte)
		defer close(chunks)
		go o.forward(chunks, func() {})
		shows := func(written, want string) {
			t.Helper()
			chunks <- []byte(written)
			time.Sleep(2 * promptDelay)
			if synctest.Wait(); string(merged.Next(merged.Len())) != want {
				t.Fatalf("%.20q is not shown as %.20q", written, want)
			}
		}
		shows("name? ", "name? ")
		shows("\r10%", "\r10%")
		shows("\n"+strings.Repeat("x", fullBuffer), "\n")
		shows("y\n", strings.Repeat("x", fullBuffer)+"y\n")
	})
}

func TestRemoteHost(t *testing.T) {
	for _, c := range []struct{ host, address, want string }{
		{"rack1", "127.0.0.1:7000", ""},
		{"me@beta", "192.0.2.200:7000", "me@beta"},
		{"localhost", "192.0.2.200:7000", "192.0.2.200"},
	} {
		if got := remoteHost(client.Node{Host: c.host, Address: c.address}); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
