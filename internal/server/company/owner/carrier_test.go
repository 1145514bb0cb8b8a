package owner

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/config"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/message"
)

// Close waits for a delivery in progress, and nothing is delivered after it, because Dragonboat is torn down then.
func TestNothingIsDeliveredAfterClose(t *testing.T) {
	batch := pb.MessageBatch{DeploymentId: 7, SourceAddress: target(testCluster, 1, 2), Requests: []pb.Message{{Type: pb.Heartbeat, From: 1, To: 2, ShardID: 1}}}
	aBatch, err := batch.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	chunk := pb.Chunk{DeploymentId: 7, ShardID: 1, ChunkCount: 2, Data: []byte("data")}
	aChunk, err := chunk.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	for name, deliver := range map[string]func(*Inbox){
		"a batch": func(in *Inbox) { in.Batch(1, 2, aBatch) },
		"a chunk": func(in *Inbox) { in.Chunk(1, 2, aChunk) },
	} {
		var in Inbox
		var delivered atomic.Int32
		begun, release := make(chan struct{}, 2), make(chan struct{})
		handle := func() {
			begun <- struct{}{}
			<-release
			delivered.Add(1)
		}
		tr := &raftTransport{scheduler: emptyHost(Config{}).scheduler, votes: &voteTracer{}, owner: Config{Settings: message.Settings{Cluster: testCluster}, Inbox: &in}, cfg: config.NodeHostConfig{DeploymentID: 7},
			messages: func(pb.MessageBatch) { handle() }, chunks: func(pb.Chunk) bool { handle(); return true }}
		if err := tr.Start(); err != nil {
			t.Fatal(err)
		}
		go deliver(&in)
		<-begun
		closed := make(chan int32)
		go func() {
			_ = tr.Close()
			closed <- delivered.Load()
		}()
		select {
		case <-closed:
			t.Fatalf("%s is being delivered, and Close has returned", name)
		case <-time.After(20 * time.Millisecond): // the time that a faulty Close gets to return early
		}
		close(release)
		if n := <-closed; n != 1 {
			t.Fatalf("%s: %d delivered when Close returned", name, n)
		}
		in.transport.Store(tr) // simulates a caller that loaded the pointer before Close
		if deliver(&in); delivered.Load() != 1 {
			t.Fatalf("%s was delivered behind Close", name)
		}
	}
}

// A NoOP may cross the network, because a replica with a higher term than its leader uses it to make the leader step down. A
// local message type causes its whole batch to be refused.
func TestInboxRefusesLocalMessageTypes(t *testing.T) {
	for kind, crosses := range map[pb.MessageType]bool{pb.NoOP: true, pb.Heartbeat: true, pb.LocalTick: false, pb.Election: false, pb.CheckQuorum: false} {
		var in Inbox
		var delivered []pb.Message
		tr := &raftTransport{scheduler: emptyHost(Config{}).scheduler, votes: &voteTracer{}, owner: Config{Settings: message.Settings{Cluster: testCluster}, Inbox: &in}, cfg: config.NodeHostConfig{DeploymentID: 7},
			messages: func(b pb.MessageBatch) { delivered = append(delivered, b.Requests...) }}
		if err := tr.Start(); err != nil {
			t.Fatal(err)
		}
		batch := pb.MessageBatch{DeploymentId: 7, SourceAddress: target(testCluster, 1, 2), Requests: []pb.Message{{Type: pb.ReplicateResp, From: 1, To: 2, ShardID: 1, Term: 5}, {Type: kind, From: 1, To: 2, ShardID: 1, Term: 5}}}
		b, err := batch.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		if in.Batch(1, 2, b); (len(delivered) == 2) != crosses || (in.Refused.Load() == 0) != crosses {
			t.Errorf("%s: %d messages delivered, %d batches refused", kind, len(delivered), in.Refused.Load())
		}
	}
}

// batchRecorder is a Sender that keeps the last batch.
type batchRecorder struct {
	Sender
	last []byte
}

func (s *batchRecorder) SendRaft(_ message.NodeID, _ uint64, parts ...[]byte) error {
	s.last = slices.Concat(parts...)
	return nil
}

func TestSnapshotReceivedIsDroppedAlone(t *testing.T) {
	var out batchRecorder
	h := emptyHost(Config{Inbox: &Inbox{}, Carrier: &out})
	h.guard, h.traffic, h.votes = &leaseGuard{}, &traffic{}, &voteTracer{}
	tr := (&transportFactory{h}).Create(config.NodeHostConfig{DeploymentID: 7}, nil, nil).(*raftTransport)
	if err := tr.Start(); err != nil {
		t.Fatal(err)
	}
	batch := tr.newBatch([]pb.Message{
		{Type: pb.SnapshotReceived, From: 1, To: 2, ShardID: 1},
		{Type: pb.NoOP, From: 1, To: 2, ShardID: 1, Term: 5},
	})
	batch.SourceAddress = target(h.cfg.Settings.Cluster, 1, 2)
	onlyOther := func(all []pb.Message) bool { return len(all) == 1 && all[0].Type == pb.NoOP }

	c := &connection{t: tr, lastSent: sentIndexes{}}
	if err := c.SendMessageBatch(batch); err != nil {
		t.Fatal(err)
	}
	if sent, err := decodeBatch(out.last); err != nil || !onlyOther(sent.Requests) {
		t.Errorf("sent %v, %v; want only the NoOP", sent, err)
	}
}
