package owner

import (
	"bytes"
	"testing"

	"github.com/lni/dragonboat/v4/config"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/message"
)

const fuzzedCluster = "00112233aabbccdd"

// No payload causes a panic. Whatever reaches Dragonboat names its true sender, and has a type that may cross the network.
func FuzzInbox(f *testing.F) {
	own := &raftTransport{votes: &voteTracer{}, owner: Config{Settings: message.Settings{Cluster: fuzzedCluster}}, cfg: config.NodeHostConfig{DeploymentID: 7}}
	source := target(fuzzedCluster, 1, 2)
	for _, b := range []pb.MessageBatch{
		{DeploymentId: 7, SourceAddress: source, Requests: []pb.Message{{Type: pb.Heartbeat, From: 1, To: 2, ShardID: 1}}},
		{DeploymentId: 7, SourceAddress: source, Requests: []pb.Message{{Type: pb.Replicate, From: 1, To: 2, Entries: []pb.Entry{{Cmd: []byte("x")}}}}},
		{DeploymentId: 8, SourceAddress: source},
		{DeploymentId: 7, SourceAddress: source, Requests: []pb.Message{{Type: pb.LocalTick, From: 1, To: 2}}},
	} {
		payload, err := b.Marshal()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(payload)
	}
	chunk := pb.Chunk{DeploymentId: 7, ShardID: 1, ChunkCount: 2, Data: []byte("data")}
	payload, err := chunk.Marshal()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(payload)
	f.Add(bytes.Repeat([]byte{0xff}, 40))
	f.Fuzz(func(t *testing.T, payload []byte) {
		var in Inbox
		in.Batch(1, 2, payload) // there is no transport yet
		tr := raftTransport{scheduler: emptyHost(Config{}).scheduler, votes: own.votes, owner: own.owner, cfg: own.cfg}
		inRange := func(shard uint64) bool { // the other bits of a shard ID hold the generation
			id, _ := splitShard(shard)
			return id <= message.MaxCompany
		}
		tr.messages = func(b pb.MessageBatch) {
			if b.DeploymentId != 7 || b.SourceAddress != source {
				t.Fatalf("a batch of %d from %s", b.DeploymentId, b.SourceAddress)
			}
			for _, m := range b.Requests {
				if isLocal(m.Type) || m.From == 0 || m.To == 0 || !inRange(m.ShardID) {
					t.Fatalf("%+v", m)
				}
			}
		}
		tr.chunks = func(c pb.Chunk) bool {
			if c.DeploymentId != 7 || !inRange(c.ShardID) {
				t.Fatalf("%+v", c)
			}
			return true
		}
		in.transport.Store(&tr)
		in.Batch(1, 2, payload)
		in.Chunk(1, 2, payload)
	})
}
