package web

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/picture"
)

const watchRequest = "GET /v1/picture/watch HTTP/1.1\r\nHost: localhost\r\n\r\n"

// viewer reads a stream as a page does.
type viewer struct {
	t     *testing.T
	lines *bufio.Reader
	close func() error
	id    uint64
	now   client.Picture
}

// watching opens a stream.
func watching(t *testing.T, p *pipes) *viewer {
	t.Helper()
	c := p.dial()
	go func() { _, _ = c.Write([]byte(watchRequest)) }()
	w, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || w.StatusCode != 200 || w.Header.Get("Content-Type") != EventStream {
		t.Fatalf("%+v, %v", w, err)
	}
	return &viewer{t: t, lines: bufio.NewReader(w.Body), close: c.Close}
}

// event reads until an event has come, and applies it.
func (v *viewer) event() (kind string) {
	v.t.Helper()
	var id uint64
	for {
		line, err := v.lines.ReadString('\n')
		if err != nil {
			v.t.Fatalf("the stream ends with %v", err)
		}
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		switch name {
		case "event":
			kind = value
		case "id":
			_, _ = fmt.Sscan(value, &id)
		case "data":
			if kind == "change" && id != v.id+1 {
				v.t.Fatalf("change %d follows %d", id, v.id)
			}
			v.id = id
			if kind == "change" {
				v.now, err = picture.Apply(v.now, []byte(value))
			} else {
				v.now = client.Picture{}
				err = json.Unmarshal([]byte(value), &v.now)
			}
			if err != nil {
				v.t.Fatal(err)
			}
			return kind
		}
	}
}

func pictureAt(h *stubHeap, at int) client.Picture {
	now, _ := h.Picture(context.Background())
	now.AtMS = int64(at)
	return now
}

// The state and its changes reproduce the heap's pictures, also for viewers that join late.
func TestWatch(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, h *stubHeap, p *pipes) {
		h.pictures = make(chan client.Picture)
		a := watching(t, p)
		defer a.close()
		if kind := a.event(); kind != "state" || a.now.AtMS != 7 {
			t.Errorf("first comes %s %+v", kind, a.now)
		}
		var b *viewer
		for i := range 5 {
			want := pictureAt(h, 100+i)
			h.pictures <- want
			if kind := a.event(); kind != "change" || !reflect.DeepEqual(a.now, want) {
				t.Errorf("%s gives %+v; want %+v", kind, a.now, want)
			}
			if i == 2 {
				b = watching(t, p)
				defer b.close()
				if kind := b.event(); kind != "state" {
					t.Errorf("a late viewer gets a %s first", kind)
				}
			} else if b != nil {
				b.event()
			}
		}
		if !reflect.DeepEqual(a.now, b.now) || a.id != b.id {
			t.Errorf("two viewers see %+v and %+v", a.now, b.now)
		}
	})
}

// A viewer that stops reading delays no other, and gets a full state when it resumes.
func TestSlowViewer(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, h *stubHeap, p *pipes) {
		h.pictures = make(chan client.Picture)
		slow, quick := watching(t, p), watching(t, p)
		defer slow.close()
		defer quick.close()
		slow.event()
		quick.event()
		last := 2*maxChanges + 10
		for i := range last {
			h.pictures <- pictureAt(h, 100+i)
			quick.event()
		}
		kinds := map[string]int{}
		for slow.now.AtMS != quick.now.AtMS {
			kinds[slow.event()]++
		}
		if kinds["state"] != 1 || kinds["change"] > maxChanges || !reflect.DeepEqual(slow.now, quick.now) {
			t.Errorf("after %d changes: %v", last, kinds)
		}
	})
}

// The first viewer starts the watch, which ends some time after the last viewer leaves.
func TestWatchEnds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, h *stubHeap, p *pipes) {
		h.pictures = make(chan client.Picture)
		at := 100
		watched := func() bool {
			synctest.Wait()
			at++
			select {
			case h.pictures <- pictureAt(h, at):
				synctest.Wait() // until it is shown
				return true
			default:
				return false
			}
		}
		if watched() {
			t.Error("watched before anybody looks")
		}
		v := watching(t, p)
		v.event()
		v.close()
		time.Sleep(watchLinger - time.Second)
		if !watched() {
			t.Error("a page that is loaded again finds nothing")
		}
		v = watching(t, p)
		v.event()
		time.Sleep(2 * watchLinger)
		if !watched() {
			t.Error("the new viewer sees nothing any more")
		}
		v.event()
		id := v.id
		v.close()
		time.Sleep(watchLinger + time.Second)
		if watched() {
			t.Error("still watched without viewers")
		}
		v = watching(t, p)
		if kind := v.event(); kind != "state" || v.id <= id {
			t.Errorf("the next watch begins with %s %d after %d", kind, v.id, id)
		}
		v.close()
	})
}

func TestViewerLimit(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *stubHeap, p *pipes) {
		for range maxViewers {
			v := watching(t, p)
			defer v.close()
			v.event()
		}
		c := p.dial()
		defer c.Close()
		go func() { _, _ = c.Write([]byte(watchRequest)) }()
		w, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil || w.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("one viewer more than %d: %+v, %v", maxViewers, w, err)
		}
	})
}

// WEB6 holds for the goroutine that watches: the stream ends, and the next one begins again.
func TestWatchPanics(t *testing.T) {
	var reported error
	s, h := newServer(t, func(c *Config) { c.Report = func(err error, _ []byte) { reported = err } })
	h.pictures = make(chan client.Picture)
	close(h.pictures)
	for range 2 {
		if w := ask(s, "GET", "/v1/picture/watch", ""); w.Code != 200 || reported == nil {
			t.Errorf("%d, reported %v", w.Code, reported)
		}
		reported = nil
	}
}

// Streams do not keep a server from closing, and none begins afterwards.
func TestCloseEndsStreams(t *testing.T) {
	s, _ := newServer(t, nil)
	ended := make(chan int)
	go func() { ended <- ask(s, "GET", "/v1/picture/watch", "").Code }()
	for !strings.Contains(ask(s, "GET", "/metrics", "").Body.String(), "dmalloc_http_picture_viewers 1\n") {
		time.Sleep(time.Millisecond)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if code := <-ended; code != 200 {
		t.Errorf("the stream was answered %d", code)
	}
	if w := ask(s, "GET", "/v1/picture/watch", ""); w.Code != 503 {
		t.Errorf("a stream after the end: %d", w.Code)
	}
}

// An idle stream sends keepalives for hours.
func TestQuietStream(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *stubHeap, p *pipes) {
		v := watching(t, p)
		defer v.close()
		v.event()
		for begin := time.Now(); time.Since(begin) < 3*time.Hour; {
			line, err := v.lines.ReadString('\n')
			if err != nil || line != "\n" && !strings.HasPrefix(line, ": ") {
				t.Fatalf("after %v: %q, %v", time.Since(begin), line, err)
			}
		}
	})
}
