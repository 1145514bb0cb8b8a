package owner

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"runtime"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/logger"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/cluster/latency"
	"dmalloc/internal/server/cluster/starts"
	"dmalloc/message"
)

func init() {
	logger.SetLoggerFactory(func(string) logger.ILogger { return quietLogger{} })
}

func TestMain(m *testing.M) {
	// Each start of a replica allocates megabytes of buffers, so a small heap would be collected all the time.
	ballast := make([]byte, 64<<20)
	m.Run()
	runtime.KeepAlive(ballast)
}

type quietLogger struct{}

func (quietLogger) SetLevel(logger.LogLevel)  {}
func (quietLogger) Debugf(string, ...any)     {}
func (quietLogger) Infof(string, ...any)      {}
func (quietLogger) Warningf(string, ...any)   {}
func (quietLogger) Errorf(string, ...any)     {}
func (quietLogger) Panicf(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }

// nullCarrier is the Sender of a single-node cluster. It delivers nothing.
type nullCarrier struct{}

func (nullCarrier) SendRaft(message.NodeID, uint64, ...[]byte) error { return nil }
func (nullCarrier) SendChunk(context.Context, message.NodeID, uint64, []byte) error {
	return message.Errorf(message.Unavailable, "there is nobody")
}

// seqMachine is a Machine that records the sequence number of each FREE that it applies, in order.
type seqMachine struct {
	index uint64
	seqs  []uint64
}

func (*seqMachine) RetryWindows() (replies, keys uint64) { return 0, 0 }

func (*seqMachine) Scrub(*company.ScrubPosition, int) bool { return true }

func (n *seqMachine) ApplyTo(a *company.Applied, index uint64, b *message.Batch) {
	n.index = index
	results := make([]company.Result, len(b.Messages))
	for i, m := range b.Messages {
		if m.Op == message.FREE {
			n.seqs = append(n.seqs, m.Seq)
		}
		results[i].Index = index
	}
	*a = company.Applied{Results: results}
}

func (n *seqMachine) Read(m *message.Message) *message.Message { return m.Answer(message.Done, "") }
func (n *seqMachine) Index() uint64                            { return n.index }
func (n *seqMachine) Bytes() uint64                            { return uint64(len(n.seqs)) * 8 }

func (n *seqMachine) Snapshot() io.WriterTo {
	s := image(binary.LittleEndian.AppendUint64(nil, n.index))
	for _, seq := range n.seqs {
		s = binary.LittleEndian.AppendUint64(s, seq)
	}
	return s
}

func (s image) Checksum() [sha256.Size]byte { return sha256.Sum256(s) }

func (n *seqMachine) Load(r io.Reader) (install func(), err error) {
	b, err := io.ReadAll(r)
	if err != nil || len(b) < 8 || len(b)%8 != 0 {
		return nil, fmt.Errorf("a snapshot of %d bytes, %v", len(b), err)
	}
	return func() {
		n.index, n.seqs = binary.LittleEndian.Uint64(b), nil
		for b = b[8:]; len(b) > 0; b = b[8:] {
			n.seqs = append(n.seqs, binary.LittleEndian.Uint64(b))
		}
	}, nil
}

type image []byte

func (i image) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(i)
	return int64(n), err
}

const testCluster = "00c0ffee"

// singleNodeConfig returns the configuration of a single-node cluster.
func singleNodeConfig(dir string) Config {
	booted := time.Now().Add(-time.Hour)
	return Config{Node: 0, Incarnation: 1, Dir: dir, Carrier: nullCarrier{}, Inbox: &Inbox{},
		Uptime:   func() time.Duration { return time.Since(booted) }, // so that leases follow the virtual clock in a bubble
		Settings: message.Settings{Cluster: testCluster, Tick: 1, Election: 10, Heartbeat: 1, Executors: 1, LogShards: 1}}
}

// emptyHost returns a Host without files, Dragonboat or replicas.
func emptyHost(cfg Config) *Host {
	cfg.Settings = singleNodeConfig("").Settings
	cfg.Latency = latency.New(latency.Config{})
	cfg.Starts = new(starts.Record)
	h := &Host{cfg: cfg, greeter: newGreeter(), rollCalls: newRollCalls()}
	h.scheduler = newTickScheduler(h)
	return h
}

// singleAssignment returns the assignment of the only replica in a single-node cluster. It names a founder only if there is no
// log yet.
func singleAssignment(h *Host) Assignment {
	s := Assignment{Company: 1, Replica: 1, Voting: true}
	if _, ok := h.StoredReplicas()[1]; !ok {
		s.Founders = []message.Founder{{Node: 0, Replica: 1}}
	}
	return s
}

// openSingleNode opens a Host and starts its replica with an empty seqMachine.
func openSingleNode(cfg Config) (*Host, *Replica, *seqMachine, error) {
	h, err := Open(cfg)
	if err != nil {
		return nil, nil, nil, err
	}
	state := &seqMachine{}
	r, err := h.Start(singleAssignment(h), state)
	if err != nil {
		h.Close()
		return nil, nil, nil, err
	}
	return h, r, state, nil
}

// awaitCaughtUp waits until the replica leads and has applied its log.
func awaitCaughtUp(t testing.TB, r *Replica) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	for !r.Leads() {
		select {
		case <-ctx.Done():
			t.Fatal("nobody leads")
		case <-time.After(time.Millisecond):
		}
	}
	if err := r.CatchUp(ctx); err != nil {
		t.Fatal(err)
	}
}

// propose writes a sequence number with data bytes of payload, and returns the status of the reply.
func propose(r *Replica, seq uint64, data int) message.Code {
	m := message.New(message.FREE)
	m.Seq, m.Data = seq, make([]byte, data)
	done := make(chan message.Code, 1)
	r.Do(m, func(a *message.Message) { done <- a.Status })
	return <-done
}
