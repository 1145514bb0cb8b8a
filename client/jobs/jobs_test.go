package jobs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"testing"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// fakeBackend keeps the directory and the registers in memory.
type fakeBackend struct {
	idempotency.Caller
	dir    message.Directory
	pieces map[message.RegisterID][]byte
	reply  func(n message.NodeID, m *message.Message) *message.Message // nil means silence
	asked  []message.NodeID
}

func (f *fakeBackend) Key() *idempotency.Key          { return nil }
func (f *fakeBackend) WithoutKey() idempotency.Caller { return f }
func (f *fakeBackend) Decided(ctx context.Context) (*message.Directory, error) {
	f.Refresh(ctx)
	return f.Directory(), nil
}

func (f *fakeBackend) Directory() *message.Directory      { return &f.dir }
func (f *fakeBackend) Refresh(context.Context)            {}
func (f *fakeBackend) FirstNode() message.NodeID          { return 0 }
func (f *fakeBackend) LastHeard(message.NodeID) time.Time { return time.Now() }

func (f *fakeBackend) Commit(_ context.Context, m *message.Message) error {
	if f.dir.Jobs = nil; m.Op == message.JOBDROP {
		return nil
	}
	f.dir.Jobs = make([]message.Job, 1)
	return json.Unmarshal(m.Data, &f.dir.Jobs[0])
}

func (f *fakeBackend) ReadModulePiece(_ context.Context, id message.RegisterID) ([]byte, error) {
	return f.pieces[id], nil
}

func (f *fakeBackend) WriteModulePiece(_ context.Context, id message.RegisterID, piece []byte) error {
	if f.pieces[id] = piece; piece == nil {
		delete(f.pieces, id)
	}
	return nil
}

func (f *fakeBackend) Call(_ context.Context, n message.NodeID, m *message.Message, _ time.Duration) (*message.Message, error) {
	f.asked = append(f.asked, n)
	if a := f.reply(n, m); a != nil {
		return a, nil
	}
	return nil, rpc.ErrSilent
}

func TestPieceAddressesAreStable(t *testing.T) {
	if got := pieceRegister(sha256.Sum256([]byte("module")), 7, 1).Address; got != 0xada63f02afa6eb9b {
		t.Errorf("got %#x; stored modules could no longer be read", got)
	}
}

func TestModuleLifecycle(t *testing.T) {
	f := &fakeBackend{pieces: map[message.RegisterID][]byte{}}
	jc, ctx, module := New(f), t.Context(), bytes.Repeat([]byte{1}, pieceSize+1)
	first, err := jc.AddJob(ctx, "j", module)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Module(ctx, jc, first); err != nil || !bytes.Equal(got, module) {
		t.Errorf("read %d of %d bytes: %v", len(got), len(module), err)
	}
	if _, err := jc.AddJob(ctx, "j", module); err != nil || len(f.pieces) != 2 {
		t.Errorf("after a replacement there are %d pieces, want 2: %v", len(f.pieces), err)
	}
	if _, err := Module(ctx, jc, first); message.CodeOf(err) != message.NoSuchJob {
		t.Errorf("reading the replaced module: %v", err)
	}
	if err := jc.DropJob(ctx, "j"); err != nil || len(f.pieces) != 0 {
		t.Errorf("after the removal there are %d pieces: %v", len(f.pieces), err)
	}
}

// Node 0 fails while it runs the job. The job may move to node 1 only if it has not been allowed to write.
func TestRunJobRetriesOnlyBeforeTheFirstWrite(t *testing.T) {
	for _, c := range []struct {
		writes bool
		want   message.Code
		asked  []message.NodeID
	}{{false, message.Done, []message.NodeID{0, 1}}, {true, message.Unavailable, []message.NodeID{0, 0}}} {
		f := &fakeBackend{dir: message.Directory{Nodes: []message.Node{{ID: 0}, {ID: 1}}}}
		f.reply = func(n message.NodeID, m *message.Message) *message.Message {
			a := m.Answer(message.Done, "")
			switch {
			case n == 1:
				a.Data = []byte("{}")
			case c.writes && m.Token == 0:
				a.Flags, a.Final, a.Token = message.AskFirst, n, 9
			default:
				return nil
			}
			return a
		}
		if _, err := New(f).RunJob(t.Context(), message.JobRequest{Job: "j"}); message.CodeOf(err) != c.want || !slices.Equal(f.asked, c.asked) {
			t.Errorf("writes %v: asked nodes %v and returned %v", c.writes, f.asked, err)
		}
	}
}
