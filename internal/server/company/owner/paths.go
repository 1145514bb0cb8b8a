package owner

import (
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	pb "github.com/lni/dragonboat/v4/raftpb"
	"github.com/lni/vfs"

	"dmalloc/message"
)

const (
	// virtualDir is the node's directory as Dragonboat sees it. It is stored in logs, so it must never change.
	virtualDir = "/dmalloc"

	raftDir        = "raft"          // Dragonboat's part of the node's directory
	hostFlagFile   = "dragonboat.ds" // in raftDir; it records the host name
	flagDigestSize = 8               // Dragonboat's small "flag files" begin with the last 8 bytes of the MD5 sum of the rest
)

// virtualFS makes Dragonboat's files independent of where the node's directory is and of what the machine is called.
// Dragonboat stores the absolute path of each snapshot in its log, keeps its files in a directory named after the host,
// and refuses to start under another host name.
//
//	Dragonboat asks for                            and gets
//	ROOT/…                                         DIR/…
//	ROOT/raft/CURRENT-HOST/…                       DIR/raft/FIRST-HOST/…
//	ANYTHING/DEPLOYMENT/snapshot-part-…            DIR/raft/FIRST-HOST/DEPLOYMENT/snapshot-part-…
//
// ROOT is virtualDir, and DIR is the node's real directory. FIRST-HOST is the host name at the node's first start, and
// DEPLOYMENT is the cluster's ID.
//
// The last rule handles the snapshot paths that are stored in the log, which may name an earlier directory or host. Nothing on
// disk is renamed or rewritten, so there is no migration that a crash could interrupt.
type virtualFS struct {
	vfs.FS
	dir               string // the real DIR
	rootHost, dirHost string // the virtual ROOT/raft/CURRENT-HOST, and the real DIR/raft/FIRST-HOST
	snapshots         string // "/DEPLOYMENT/snapshot-part-", which the path of every snapshot contains
}

// virtualize returns the file system that Dragonboat gets, and the path of its directory there. deployment is the
// cluster's ID.
func (s *diskGuard) virtualize(deployment uint64) (_ vfs.FS, nodeHostDir string, err error) {
	v := &virtualFS{
		FS:        s.fs,
		dir:       s.dir,
		snapshots: fmt.Sprintf("/%020d/snapshot-part-", deployment),
	}

	host, err := os.Hostname()
	if err != nil {
		return nil, "", fmt.Errorf("get the host name: %w", err)
	}
	v.rootHost = filepath.Join(virtualDir, raftDir, host)
	if v.dirHost, err = s.hostDir(host); err != nil {
		return nil, "", err
	}
	return v, filepath.Join(virtualDir, raftDir), nil
}

// hostDir finds the directory that holds the replicas; a new node names it after the host. There can be others without
// replicas: early releases created one at each refused start under a new host name.
func (s *diskGuard) hostDir(host string) (string, error) {
	dir := filepath.Join(s.dir, raftDir)
	names, err := s.fs.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}

	var found []string
	for _, name := range names {
		path := filepath.Join(dir, name)
		info, err := s.fs.Stat(path)
		used := err == nil && info.IsDir()
		if used {
			used, err = s.hasReplica(path)
		}
		if err != nil {
			return "", err
		}
		if used {
			found = append(found, path)
		}
	}

	switch len(found) {
	case 0:
		return filepath.Join(dir, host), nil
	case 1:
		return found[0], nil
	}
	return "", message.Errorf(message.Corrupt,
		"node %s has Raft logs in more than one directory (%s), so files from different nodes or backups were mixed; "+
			"move the directories that do not belong to it elsewhere, or run `revive %s --wipe`",
		s.node, strings.Join(found, ", "), s.node)
}

// real translates one of Dragonboat's paths to the path on disk. It tries the rules of virtualFS from the last to the first.
func (v *virtualFS) real(path string) string {
	if at := strings.LastIndex(path, v.snapshots); at >= 0 {
		return v.dirHost + path[at:]
	}
	if rest, ok := cutDir(path, v.rootHost); ok {
		return v.dirHost + rest
	}
	if rest, ok := cutDir(path, virtualDir); ok {
		return v.dir + rest
	}
	return path
}

// cutDir removes dir from the front of a path that is dir itself or inside it.
func cutDir(path, dir string) (rest string, ok bool) {
	rest, ok = strings.CutPrefix(path, dir)
	return rest, ok && (rest == "" || rest[0] == filepath.Separator)
}

// Open opens a file. For hostFlagFile, it returns a copy without the recorded host name, so that Dragonboat does not compare
// that name with the current one. The check is not needed, because the node's identity file ties the directory to its cluster
// and node.
func (v *virtualFS) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := v.FS.Open(v.real(path), opts...)
	if err != nil || filepath.Base(path) != hostFlagFile {
		return f, err
	}

	content, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	return memoryFile(withoutHostName(content))
}

// withoutHostName returns the content of hostFlagFile with an empty host name. It leaves damaged content as it is, for
// Dragonboat to refuse.
func withoutHostName(content []byte) []byte {
	if len(content) < flagDigestSize {
		return content
	}
	data := content[flagDigestSize:]
	if digestMatches := string(flagFile(data)) == string(content); !digestMatches {
		return content
	}

	var status pb.RaftDataStatus
	if err := status.Unmarshal(data); err != nil {
		return content
	}
	status.Hostname = ""
	return flagFile(pb.MustMarshal(&status))
}

// flagFile puts the digest before a flag file's data.
func flagFile(data []byte) []byte {
	sum := md5.Sum(data)
	return append(sum[md5.Size-flagDigestSize:], data...)
}

// memoryFile returns an open file with the given content.
func memoryFile(content []byte) (vfs.File, error) {
	mem := vfs.NewMem()
	f, err := mem.Create("file")
	if err != nil {
		return nil, err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	return mem.Open("file")
}

func (v *virtualFS) Create(path string) (vfs.File, error)  { return v.FS.Create(v.real(path)) }
func (v *virtualFS) OpenDir(path string) (vfs.File, error) { return v.FS.OpenDir(v.real(path)) }
func (v *virtualFS) Remove(path string) error              { return v.FS.Remove(v.real(path)) }
func (v *virtualFS) RemoveAll(path string) error           { return v.FS.RemoveAll(v.real(path)) }
func (v *virtualFS) Link(from, to string) error            { return v.FS.Link(v.real(from), v.real(to)) }
func (v *virtualFS) Rename(from, to string) error          { return v.FS.Rename(v.real(from), v.real(to)) }
func (v *virtualFS) Lock(path string) (io.Closer, error)   { return v.FS.Lock(v.real(path)) }
func (v *virtualFS) List(dir string) ([]string, error)     { return v.FS.List(v.real(dir)) }
func (v *virtualFS) Stat(path string) (os.FileInfo, error) { return v.FS.Stat(v.real(path)) }

func (v *virtualFS) OpenForAppend(path string) (vfs.File, error) {
	return v.FS.OpenForAppend(v.real(path))
}

func (v *virtualFS) ReuseForWrite(from, to string) (vfs.File, error) {
	return v.FS.ReuseForWrite(v.real(from), v.real(to))
}

func (v *virtualFS) MkdirAll(dir string, mode os.FileMode) error {
	return v.FS.MkdirAll(v.real(dir), mode)
}

func (v *virtualFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	return v.FS.GetDiskUsage(v.real(path))
}
