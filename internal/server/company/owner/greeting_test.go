package owner

import (
	"bytes"
	"context"
	"reflect"
	"testing"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/server/cluster/starts"
	"dmalloc/message"
)

// lastPayload is a Sender that keeps the last batch.
type lastPayload struct{ payload []byte }

func (s *lastPayload) SendRaft(_ message.NodeID, _ uint64, parts ...[]byte) error {
	s.payload = bytes.Join(parts, nil)
	return nil
}

func (*lastPayload) SendChunk(context.Context, message.NodeID, uint64, []byte) error { return nil }

// The previous release passes a batch with a greeting straight to Dragonboat's decoder.
func TestGreetingIsSkippedByDragonboat(t *testing.T) {
	record, err := starts.Open(t.TempDir(), 1)
	if err != nil {
		t.Fatal(err)
	}
	sent := &lastPayload{}
	h := &Host{cfg: Config{Carrier: sent, Starts: record}, greeter: newGreeter(), traffic: &traffic{}}
	peer := nodeAddr{node: 1}
	batch := pb.MessageBatch{Requests: []pb.Message{{Type: pb.Heartbeat, From: 1, To: 2, Term: 3}}, DeploymentId: 7}
	plain := pb.MustMarshal(&batch)
	want, _ := decodeBatch(plain)

	_ = h.sendBatch(peer, plain)
	if got, err := decodeBatch(sent.payload); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the batch is decoded as %+v (error: %v), want %+v", got, err, want)
	}
	if g, err := decodeGreeting(sent.payload); err != nil || g == nil || g.Starts.Last() != record.Own().Last() {
		t.Errorf("the greeting is decoded as %+v (error: %v)", g, err)
	}
	for end := 1; end < len(sent.payload)-len(plain); end++ {
		if _, err := decodeGreeting(sent.payload[:end]); err == nil {
			t.Errorf("the first %d bytes of the greeting are accepted", end)
		}
	}

	h.greeter.setAccepted(peer, true)
	_ = h.sendBatch(peer, plain)
	if !bytes.Equal(sent.payload, plain) {
		t.Error("a peer that has accepted the start is still greeted")
	}
}
