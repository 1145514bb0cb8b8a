package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client/snapshots"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// cutFor returns a heap whose node 1 receives nothing during the first part of a test, and the requests sent to that node.
func cutFor(t *testing.T, cut time.Duration, answer func(*message.Message) *message.Message) (*Heap, *[]message.Message) {
	var sent []message.Message
	healed := time.Now().Add(cut)
	s := &scriptedCarrier{heard: map[message.NodeID]time.Time{}, nodes: map[message.NodeID]func(*message.Message) *message.Message{
		1: func(m *message.Message) *message.Message {
			if sent = append(sent, *m); time.Now().Before(healed) {
				return nil
			}
			return answer(m)
		}}}
	h := New(Config{Carrier: s, Directory: threeNodes()})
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
			if _, err := h.RPC.Call(t.Context(), 1, m, 2*time.Second); err != nil {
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
		if _, err := h.RPC.Call(t.Context(), 1, m, 40*time.Second); !errors.Is(err, rpc.ErrSilent) || len(*sent) != 1 {
			t.Errorf("sent %d times: %v", len(*sent), err)
		}
	})
}

// A short partition must not make a chunk look missing, or `snap check` would report it as lost.
func TestPiecesAreFetchedAfterShortCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		piece := image.Piece{Kind: image.List, Body: []byte("piece")}
		h, _ := cutFor(t, 1500*time.Millisecond, func(m *message.Message) *message.Message {
			a := m.Answer(message.Done, "")
			a.Data = image.AppendPiece(nil, piece)
			return a
		})
		if _, err := snapshots.NewChunkReader(t.Context(), h.SnapshotClient, []message.NodeID{0, 1}).Get([]PieceName{piece.Name()}); err != nil {
			t.Error(err)
		}
	})
}
