package owner

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"
	"github.com/lni/vfs"

	"dmalloc/internal/testing/memdir"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// slowReads is a file system that counts the bytes read from logs, and reads them slowly.
type slowReads struct {
	vfs.FS
	perMiB time.Duration
	bytes  atomic.Int64
}

func (s *slowReads) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := s.FS.Open(path, opts...)
	if err != nil || !isLog(path) {
		return f, err
	}
	return &slowLog{f, s}, nil
}

type slowLog struct {
	vfs.File
	fs *slowReads
}

func (f *slowLog) Read(p []byte) (int, error) {
	n, err := f.File.Read(p)
	f.fs.bytes.Add(int64(n))
	time.Sleep(f.fs.perMiB * time.Duration(n) >> 20)
	return n, err
}

func (f *slowLog) Seek(offset int64, whence int) (int64, error) {
	return f.File.(interface {
		Seek(int64, int) (int64, error)
	}).Seek(offset, whence)
}

// A company restarts although reading the last record of each log takes longer than an election timeout.
func TestRestartWithALargeLastRecord(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	var cases sync.WaitGroup // they mostly sleep, so all run at once, however few cores there are
	for name, c := range map[string]struct {
		copies    int
		committed bool
	}{
		"committed":                       {3, true},
		"uncommitted":                     {3, false},
		"committed, one owner lacks it":   {2, true},
		"uncommitted, one owner lacks it": {2, false},
	} {
		cases.Go(func() {
			t.Run(name, func(t *testing.T) { restartWithLargeRecord(t, c.copies, c.committed) })
		})
	}
	cases.Wait()
}

// restartWithLargeRecord needs real time: Dragonboat holds mutexes during the slow reads, which would stop a virtual clock.
func restartWithLargeRecord(t *testing.T, copies int, committed bool) {
	net, dirs := newTestNetwork(t), []string{memdir.New(t), memdir.New(t), memdir.New(t)}
	for id, dir := range dirs[:copies] {
		endLogWithLargeRecord(t, message.NodeID(id), dir, committed)
	}
	disk := &slowReads{FS: vfs.Default, perMiB: 500 * time.Millisecond}
	owners := make([]testOwner, len(dirs))
	var starts sync.WaitGroup
	for id, dir := range dirs {
		cfg := net.config(message.NodeID(id), dir)
		cfg.Files = disk
		starts.Go(func() { owners[id] = startOwner(t, cfg, founderAssignment(3)) })
	}
	starts.Wait()
	defer func() { t.Logf("%d MiB were read from the logs", disk.bytes.Load()>>20) }()
	commitAtLeader(t, owners, 2, 0)
	for _, o := range owners {
		waitUntil(t, "every owner has both writes", func() bool { return o.has(1) && o.has(2) })
	}
}

// endLogWithLargeRecord creates the log of a follower whose last entry is write 1, with 1 MiB of data.
func endLogWithLargeRecord(t *testing.T, id message.NodeID, dir string, committed bool) {
	m := message.New(message.FREE)
	m.Seq, m.Data = 1, make([]byte, 1<<20)
	cmd, err := (&message.Batch{Messages: []*message.Message{m}}).Append(nil)
	must(t, err)
	o := startOwner(t, newTestNetwork(t).config(id, dir), founderAssignment(3))
	defer o.close()
	const founders, term = 3, 2 // each founder has an entry of term 1
	replicate := pb.Message{Type: pb.Replicate, ShardID: 1, From: o.Replica.Replica%3 + 1, To: o.Replica.Replica, Term: term,
		LogIndex: founders, LogTerm: 1, Entries: []pb.Entry{{Index: founders + 1, Term: term, Key: 1, ClientID: 1, Cmd: cmd}}}
	if committed {
		replicate.Commit = founders + 1
	}
	log, err := o.host.nh.GetLogReader(1)
	must(t, err)
	waitUntil(t, "the entry is in the log", func() bool {
		o.host.scheduler.deliverLocal([]pb.Message{replicate})
		_, last := log.GetRange()
		return last > founders
	})
}
