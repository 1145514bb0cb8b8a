package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/core/image"
	"dmalloc/message"
)

// cutFor returns a heap whose node 1 receives nothing during the first part of a test, and the requests sent to that node.
func cutFor(t *testing.T, cut time.Duration, answer func(*message.Message) *message.Message) (*Heap, *[]message.Message) {
	var sent []message.Message
	healed := time.Now().Add(cut)
	s := &script{heard: map[message.NodeID]time.Time{}, nodes: map[message.NodeID]func(*message.Message) *message.Message{
		1: func(m *message.Message) *message.Message {
			if sent = append(sent, *m); time.Now().Before(healed) {
				return nil
			}
			return answer(m)
		}}}
	h, err := New(Config{Carrier: s, Directory: three()})
	if err != nil {
		t.Fatal(err)
	}
	return h, &sent
}

func TestCallResendsDuringShortCut(t *testing.T) {
	for _, op := range []message.Op{message.KEPT, message.STORE, message.CHECK, message.VERIFY, message.SQL, message.SIGN, message.JOB} {
		synctest.Test(t, func(t *testing.T) {
			h, sent := cutFor(t, time.Second, serve)
			m := message.New(op)
			if op == message.JOB {
				m.Flags = message.AskFirst
			}
			if _, err := h.call(t.Context(), 1, m, signWait); err != nil {
				t.Errorf("%s: %v", op, err)
			}
			for _, c := range *sent {
				if c.Seq == 0 || c.Seq != (*sent)[0].Seq {
					t.Errorf("%s: copies have the numbers %d and %d", op, (*sent)[0].Seq, c.Seq)
				}
			}
		})
	}
}

// A second permission to write would be answered with "it has written nothing", which may be false.
func TestCallNeverResendsPermissionToWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, sent := cutFor(t, time.Second, serve)
		m := message.New(message.JOB)
		m.Token = 5
		if _, err := h.call(t.Context(), 1, m, jobWait); !errors.Is(err, errSilent) || len(*sent) != 1 {
			t.Errorf("sent %d times: %v", len(*sent), err)
		}
	})
}

// A piece on a node behind a short cut is not missing: `snap check` would report it as lost.
func TestPiecesAreFetchedAfterShortCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		piece := image.Piece{Kind: image.List, Body: []byte("piece")}
		h, _ := cutFor(t, 1500*time.Millisecond, func(m *message.Message) *message.Message {
			a := m.Answer(message.Done, "")
			a.Data = image.AppendPiece(nil, piece)
			return a
		})
		if _, err := h.Pieces(t.Context(), []message.NodeID{0, 1}).Get([]PieceName{piece.Name()}); err != nil {
			t.Error(err)
		}
	})
}

// A node that is cut off does not delay a snapshot that majorities have stored.
func TestStoreDoesNotWaitForSilentMinority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stored := func(m *message.Message) *message.Message {
			a := m.Answer(message.Done, "")
			a.Data = message.JSON(message.Copy{Companies: []message.CompanyID{1}})
			return a
		}
		silent := func(*message.Message) *message.Message { return nil }
		s := &script{heard: map[message.NodeID]time.Time{}, nodes: map[message.NodeID]func(*message.Message) *message.Message{0: silent, 1: stored, 2: stored}}
		h, err := New(Config{Carrier: s, Directory: three()})
		if err != nil {
			t.Fatal(err)
		}
		cut, begin := stillness{d: three(), of: three().Companies[1:2]}, time.Now()
		if thin := h.storeEverywhere(t.Context(), cut, nil); len(thin) > 0 || time.Since(begin) != storeGrace {
			t.Errorf("after %v of simulated time, companies %v lack a majority", time.Since(begin), thin)
		}
		s.nodes[1] = silent
		if thin := h.storeEverywhere(t.Context(), cut, nil); len(thin) != 1 {
			t.Errorf("one copy of three: companies %v lack a majority", thin)
		}
	})
}
