//go:build linux

package stash

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

type host struct{ full, leaving bool }

func (*host) Cut(message.NodeID) bool                        { return false }
func (h *host) Full() bool                                   { return h.full }
func (h *host) HandingOver(message.NodeID) bool              { return h.leaving }
func (*host) KeepStash(message.NodeID, uint64, memfile.File) {}

// readerFunc lets a test act between two requests.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// serve returns the replies to the requests on one connection of a session.
func serve(s *Server, session uint64, requests io.Reader) []byte {
	var replies bytes.Buffer
	s.Serve(struct {
		io.Reader
		io.Writer
	}{requests, &replies}, 1, session)
	return replies.Bytes()
}

func pages(fills ...byte) (b []byte) {
	for _, fill := range fills {
		b = append(b, bytes.Repeat([]byte{fill}, pageSize)...)
	}
	return b
}

func call(op byte, data []byte, slots ...uint32) io.Reader {
	return bytes.NewReader(append((&request{op, slots}).append(nil), data...))
}

func TestServer(t *testing.T) {
	h := new(host)
	s := NewServer(h)
	for _, step := range []struct {
		name     string
		session  uint64
		full     bool
		requests io.Reader
		reply    []byte
		stored   uint64 // pages
	}{
		{"put", 1, false, call(put, pages(1, 2, 3), 5, 6, 2), []byte{0}, 3},
		{"get", 1, true, call(get, nil, 2, 5, 6), append([]byte{0}, pages(3, 1, 2)...), 3},
		{"put when full", 1, true, call(put, pages(9), 7), []byte{1}, 3},
		{"drop", 1, false, call(drop, nil, 5, 6), []byte{0}, 1},
		{"slot out of range", 1, false, call(put, pages(9), MaxSlots), nil, 1},
		{"too many pages", 1, false, call(get, nil, make([]uint32, MaxPages+1)...), nil, 1},
		{"retired operation", 1, false, call(put-1, nil, 2), nil, 1},
		{"put in a new session", 2, false, call(put, pages(1, 2), 24, 25), []byte{0}, 2},
	} {
		h.full = step.full
		if got := serve(s, step.session, step.requests); !bytes.Equal(got, step.reply) || s.Bytes() != step.stored*pageSize {
			t.Fatalf("%s: the reply has %d bytes (%.8x), and %d bytes are stored", step.name, len(got), got, s.Bytes())
		}
	}
}

// STASH3
func TestHandover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := new(host)
		s := NewServer(h)
		serve(s, 1, call(put, pages(1), 1))
		h.leaving = true
		for _, step := range []struct {
			name     string
			after    time.Duration
			request  io.Reader
			status   byte
			released bool
		}{
			{"put", 0, call(put, pages(2), 2), statusFull, false},
			{"get", 0, call(get, nil, 1), statusOK, false},
			{"ping", handoverTimeout / 2, call(get, nil), statusLeaving, false},
			{"ping of a version that cannot hand over", handoverTimeout / 2, call(get, nil), statusLeaving, true},
			{"hold", 0, call(put, nil), statusOK, false},
			{"release", 0, call(drop, nil), statusOK, true},
		} {
			time.Sleep(step.after)
			if got := serve(s, 1, step.request); got[0] != step.status || s.Released() != step.released {
				t.Fatalf("%s: status %d, released %v", step.name, got[0], s.Released())
			}
		}
	})
}

// STASH1
func TestLatePutIsRefused(t *testing.T) {
	s := NewServer(new(host))
	overtake := readerFunc(func([]byte) (int, error) {
		serve(s, 1, call(put, pages(2), 1))
		return 0, io.EOF
	})
	if reply := serve(s, 1, io.MultiReader(overtake, call(put, pages(1), 1))); len(reply) != 0 {
		t.Errorf("the old connection got the reply %v", reply)
	}
	if got := serve(s, 1, call(get, nil, 1)); !bytes.Equal(got[1:], pages(2)) {
		t.Errorf("the slot has %.4x", got[1:])
	}
}

func FuzzRequest(f *testing.F) {
	f.Add((&request{get, []uint32{1, 2, 9}}).append(nil))
	f.Add([]byte{drop, 1, 0, 0, 0, 7, 0, 0, 0})
	scratch := make([]byte, 4*maxDropped)
	f.Fuzz(func(t *testing.T, b []byte) {
		var q request
		if q.read(bytes.NewReader(b), scratch) != nil {
			return
		}
		outside := slices.ContainsFunc(q.slots, func(slot uint32) bool { return slot >= MaxSlots })
		if outside || q.op < put || q.op > drop || q.op != drop && len(q.slots) > MaxPages || b[0] >= put && !bytes.HasPrefix(b, q.append(nil)) {
			t.Fatalf("%x was read as %v", b, q)
		}
	})
}
