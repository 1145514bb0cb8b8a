package tanlog

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	transport "github.com/lni/dragonboat/v4/plugin/chan"
	"github.com/lni/dragonboat/v4/plugin/tan"
	"github.com/lni/dragonboat/v4/raftio"
	sm "github.com/lni/dragonboat/v4/statemachine"
	"github.com/lni/vfs"
)

func init() {
	logger.SetLoggerFactory(func(string) logger.ILogger { return nopLogger{} })
}

type nopLogger struct{}

func (nopLogger) SetLevel(logger.LogLevel)  {}
func (nopLogger) Debugf(string, ...any)     {}
func (nopLogger) Infof(string, ...any)      {}
func (nopLogger) Warningf(string, ...any)   {}
func (nopLogger) Errorf(string, ...any)     {}
func (nopLogger) Panicf(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }

// chanTransport connects the hosts in this process through channels, and accepts any address.
type chanTransport struct{ transport.ChanTransportFactory }

func (chanTransport) Validate(string) bool { return true }

func (chanTransport) Create(cfg config.NodeHostConfig, m raftio.MessageHandler, c raftio.ChunkHandler) raftio.ITransport {
	return transport.NewChanTransport(cfg, m, c)
}

// unsyncedFS is the OS file system without syncs, which change nothing that a test can read and would take most of its time.
type unsyncedFS struct{ vfs.FS }

func (u unsyncedFS) Create(name string) (vfs.File, error)  { return withoutSync(u.FS.Create(name)) }
func (u unsyncedFS) OpenDir(name string) (vfs.File, error) { return withoutSync(u.FS.OpenDir(name)) }

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error { return nil }

func withoutSync(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

// counter is a state machine that counts entries. Its snapshots are padded to more than one block.
type counter struct{ count uint64 }

const snapshotPadding = 2<<20 + 12345

func (s *counter) Update(entries []sm.Entry) ([]sm.Entry, error) {
	for i := range entries {
		s.count++
		entries[i].Result.Value = s.count
	}
	return entries, nil
}

func (s *counter) Lookup(any) (any, error)       { return s.count, nil }
func (s *counter) PrepareSnapshot() (any, error) { return s.count, nil }
func (s *counter) Close() error                  { return nil }

func (s *counter) SaveSnapshot(at any, w io.Writer, _ sm.ISnapshotFileCollection, _ <-chan struct{}) error {
	b := binary.LittleEndian.AppendUint64(nil, at.(uint64))
	_, err := w.Write(append(b, bytes.Repeat([]byte{7}, snapshotPadding)...))
	return err
}

func (s *counter) RecoverFromSnapshot(r io.Reader, _ []sm.SnapshotFile, _ <-chan struct{}) error {
	b := make([]byte, 8+snapshotPadding)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	s.count = binary.LittleEndian.Uint64(b)
	return nil
}

// testHost is a running NodeHost with one replica of shard 1.
type testHost struct {
	t         testing.TB
	nh        *dragonboat.NodeHost
	session   *client.Session
	closeOnce sync.Once
}

const shard = 1

// address derives a Raft address from the directory's name, so that it stays the same across restarts.
func address(dir string, id uint64) string { return fmt.Sprintf("%s:%d", filepath.Base(dir), id) }

func openHost(t testing.TB, dir string, id uint64, members map[uint64]string) *testHost {
	t.Helper()
	logdb := config.GetTinyMemLogDBConfig()
	logdb.KVWriteBufferSize = 64 << 10
	files := vfs.Default
	if os.Getenv(childEnv) == "" { // a child keeps its syncs, so that a kill can interrupt one
		files = unsyncedFS{files}
	}
	nh, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		DeploymentID: 7, NodeHostDir: dir, RTTMillisecond: 5, RaftAddress: members[id],
		Expert: config.ExpertConfig{FS: files, LogDBFactory: tan.Factory, LogDB: logdb, TransportFactory: chanTransport{},
			Engine: config.EngineConfig{ExecShards: 1, CommitShards: 1, ApplyShards: 1, SnapshotShards: 1, CloseShards: 1}},
	})
	if err != nil {
		t.Fatal(err)
	}
	err = nh.StartConcurrentReplica(members, false, func(uint64, uint64) sm.IConcurrentStateMachine { return &counter{} },
		config.Config{ReplicaID: id, ShardID: shard, ElectionRTT: 10, HeartbeatRTT: 2, CompactionOverhead: 5, CheckQuorum: true})
	if err != nil {
		nh.Close()
		t.Fatal(err)
	}
	s := &testHost{t: t, nh: nh, session: nh.GetNoOPSession(shard)}
	t.Cleanup(s.close)
	return s
}

// close stops the host. It is idempotent.
func (s *testHost) close() { s.closeOnce.Do(s.nh.Close) }

func openSingleHost(t testing.TB, dir string) *testHost {
	return openHost(t, dir, 1, map[uint64]string{1: address(dir, 1)})
}

// retry calls what until it succeeds, tolerating temporary errors such as a missing leader.
func (s *testHost) retry(what func(context.Context) error) {
	s.t.Helper()
	all, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for {
		ctx, cancel := context.WithTimeout(all, 2*time.Second)
		err := what(ctx)
		cancel()
		if err == nil {
			return
		}
		if all.Err() != nil || !dragonboat.IsTempError(err) {
			s.t.Fatal(err)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func (s *testHost) write(data []byte) (count uint64) {
	s.t.Helper()
	s.retry(func(ctx context.Context) error {
		r, err := s.nh.SyncPropose(ctx, s.session, data)
		count = r.Value
		return err
	})
	return count
}

func (s *testHost) count() (count uint64) {
	s.t.Helper()
	s.retry(func(ctx context.Context) error {
		v, err := s.nh.SyncRead(ctx, shard, nil)
		if err == nil {
			count = v.(uint64)
		}
		return err
	})
	return count
}

func (s *testHost) snapshot() {
	s.t.Helper()
	s.retry(func(ctx context.Context) error {
		_, err := s.nh.SyncRequestSnapshot(ctx, shard, dragonboat.SnapshotOption{})
		return err
	})
}

// writeMany writes entries of varied sizes, some of several blocks.
func (s *testHost) writeMany(rnd *rand.Rand, n int) {
	s.t.Helper()
	for range n {
		size := rnd.IntN(400)
		switch rnd.IntN(20) {
		case 0:
			size = 30<<10 + rnd.IntN(4<<10)
		case 1:
			size = rnd.IntN(200 << 10)
		}
		s.write(randomBytes(rnd, size+1))
	}
}

func randomBytes(rnd *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rnd.Uint32())
	}
	return b
}

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 1)) }

// copyDir replaces the directory to with a copy of from.
func copyDir(t testing.TB, from, to string) {
	t.Helper()
	if err := os.RemoveAll(to); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}

// crashImage copies the directory of a running host, which gives the files that a kill would leave. It first waits until they
// stop changing.
func crashImage(t testing.TB, from, to string) {
	t.Helper()
	before := ""
	for range 500 {
		now := sizes(t, from)
		if now == before {
			copyDir(t, from, to)
			if sizes(t, to) == now {
				return
			}
		}
		before = now
		time.Sleep(20 * time.Millisecond)
	}
	t.Fatal("the host does not come to rest")
}

func sizes(t testing.TB, dir string) string {
	var b bytes.Buffer
	for _, f := range filesOf(t, dir) {
		if st, err := os.Stat(f); err == nil {
			rel, _ := filepath.Rel(dir, f)
			fmt.Fprintln(&b, rel, st.Size())
		} else if !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
	return b.String()
}

// filesOf lists the files below dir in order.
func filesOf(t testing.TB, dir string) []string {
	t.Helper()
	var all []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			all = append(all, path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // removed meanwhile
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// mustCheck calls Check on files that are known to be undamaged.
func mustCheck(t testing.TB, dir string) Report {
	t.Helper()
	r, err := Check(dir)
	if err != nil {
		t.Fatalf("refused, though nothing was altered: %v", err)
	}
	return r
}

// lastMatch returns the last file under dir whose name matches pattern.
func lastMatch(t testing.TB, dir, pattern string) string {
	t.Helper()
	found := ""
	for _, f := range filesOf(t, dir) {
		if ok, _ := filepath.Match(pattern, filepath.Base(f)); ok {
			found = f
		}
	}
	if found == "" {
		t.Fatalf("no %s in %s", pattern, dir)
	}
	return found
}
