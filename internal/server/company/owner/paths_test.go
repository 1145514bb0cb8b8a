package owner

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// snapshotted creates a node whose log begins with a snapshot that holds write 1, and returns the snapshot's stored path.
func snapshotted(t *testing.T, cfg Config) string {
	o := startOwner(t, cfg, founderAssignment(1))
	defer o.close()
	commitAtLeader(t, []testOwner{o}, 1, 0)
	if err := o.Seal(testContext(t)); err != nil {
		t.Fatal(err)
	}
	log, err := o.host.nh.GetLogReader(1)
	if err != nil {
		t.Fatal(err)
	}
	return log.Snapshot().Filepath
}

// renameHost makes a node's directory look as if a machine with another name had written it.
func renameHost(t *testing.T, dir, name string) {
	host, err := os.Hostname()
	must(t, err)
	must(t, os.Rename(filepath.Join(dir, raftDir, host), filepath.Join(dir, raftDir, name)))
	path := filepath.Join(dir, raftDir, hostFlagFile)
	content, err := os.ReadFile(path)
	must(t, err)
	var status pb.RaftDataStatus
	must(t, status.Unmarshal(content[flagDigestSize:]))
	status.Hostname = name
	must(t, os.WriteFile(path, flagFile(pb.MustMarshal(&status)), 0o600))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A node sends its snapshot to a new replica wherever its directory is now.
func TestRelocatedDirectoryRebuildsAReplica(t *testing.T) {
	changes := map[string]func(t *testing.T, dir string) string{
		"unchanged": func(_ *testing.T, dir string) string { return dir },
		"moved": func(t *testing.T, dir string) string {
			must(t, os.Rename(dir, dir+"-moved"))
			return dir + "-moved"
		},
		"new host name": func(t *testing.T, dir string) string {
			renameHost(t, dir, "former-name")
			return dir
		},
		"new host name, after a refused start": func(t *testing.T, dir string) string {
			renameHost(t, dir, "former-name")
			host, _ := os.Hostname()
			must(t, os.MkdirAll(filepath.Join(dir, raftDir, host, "00000000000012648430", "tandb", "bootstrap"), 0o700))
			return dir
		},
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newTestNetwork(t)
				cfg := net.config(0, filepath.Join(memdir.New(t), "node"))
				if stored := snapshotted(t, cfg); !strings.HasPrefix(stored, virtualDir+"/raft/") {
					t.Errorf("the log stores the path %s, want one in %s", stored, virtualDir)
				}

				cfg.Dir = change(t, cfg.Dir)
				leader := startOwner(t, cfg, founderAssignment(1))
				commitAtLeader(t, []testOwner{leader}, 2, 0)
				joiner := startOwner(t, net.config(1, memdir.New(t)), Assignment{Join: true})
				members, err := leader.membership(testContext(t))
				must(t, err)
				must(t, leader.ChangeMembership(testContext(t), ring.Step{Kind: ring.Join, Node: 1, Replica: 2}, 1, members.ConfigChangeID))
				waitUntil(t, "the new replica has caught up", func() bool { leader.keepActive(); return joiner.has(1) && joiner.has(2) })
			})
		})
	}
}

// Up to format 5, a log stores the real path of its snapshot, from wherever the node's directory was then.
func TestStoredRealPathsLeadToThePresentDirectory(t *testing.T) {
	const stored = "/former/place/raft/former-name/00000000000000000007/snapshot-part-1/snapshot-1-1"
	v := &virtualFS{dir: "/now", dirHost: "/now/raft/first-name", snapshots: "/00000000000000000007/snapshot-part-"}
	if got, want := v.real(stored), "/now/raft/first-name/00000000000000000007/snapshot-part-1/snapshot-1-1"; got != want {
		t.Errorf("real(%s) = %s, want %s", stored, got, want)
	}
}

func TestLogsOfTwoHostsAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := newTestNetwork(t).config(0, memdir.New(t))
		snapshotted(t, cfg)
		host, err := os.Hostname()
		must(t, err)
		must(t, os.CopyFS(filepath.Join(cfg.Dir, raftDir, "other"), os.DirFS(filepath.Join(cfg.Dir, raftDir, host))))
		if _, err := Open(cfg); message.CodeOf(err) != message.Corrupt || !strings.Contains(err.Error(), "more than one directory") {
			t.Errorf("Open returned %v", err)
		}
	})
}
