package salvage

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gofrs/flock"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/text"
	"dmalloc/internal/server/company/owner"
	"dmalloc/message"
)

// dataDir is the data directory of one node.
type dataDir struct {
	path     string
	identity identity
	replicas []*owner.Stored
}

// identity is the part of a node's identity.json that salvage uses. The other files can be read without it.
type identity struct {
	Cluster     string         `json:"cluster"`
	Node        message.NodeID `json:"node"`
	Incarnation uint64         `json:"incarnation"` // grows each time the node starts with an empty directory
	Boot        uint64         `json:"boot"`        // grows with each start
	Journal     bool           `json:"journal"`     // the Raft logs use a shared journal
}

// open locks and reads the given directories. Each is that of a node, or that of a launcher with nodes in it.
func (s *salvager) open(paths []string) error {
	var seen []fs.FileInfo // of s.dirs, so that a directory that is named twice counts once
	for _, path := range paths {
		entries, err := os.ReadDir(path)
		if err != nil {
			return message.Errorf(message.InvalidArgument, "cannot read data directory %s: %v", path, errors.Unwrap(err))
		}
		candidates := []string{path}
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), "node-") {
				candidates = append(candidates, filepath.Join(path, e.Name()))
			}
		}

		// Lock every candidate, because a launcher's directory has a lock too. Keep those that have a node's files.
		found := false
		for _, candidate := range candidates {
			if err := s.lock(candidate); err != nil {
				return err
			}
			isNode := exists(filepath.Join(candidate, "raft")) || exists(filepath.Join(candidate, registerDir))
			if !isNode {
				continue
			}
			found = true

			info, err := os.Stat(candidate)
			isSame := func(x fs.FileInfo) bool { return os.SameFile(x, info) }
			if err == nil && !slices.ContainsFunc(seen, isSame) {
				seen = append(seen, info)
				s.dirs = append(s.dirs, &dataDir{path: candidate})
			}
		}
		if !found {
			return message.Errorf(message.InvalidArgument, "%s has no files of a node; specify a directory that was given to `dmalloc node --data` or `dmalloc up --data`, or leave it out if its disk was lost", path)
		}
	}

	for _, d := range s.dirs {
		if err := s.read(d); err != nil {
			return err
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// lock takes a shared lock on the files that a launcher and a node lock exclusively (SALVAGE1). It creates none.
func (s *salvager) lock(dir string) error {
	for _, name := range []string{"lock", "join.lock"} {
		l := flock.New(filepath.Join(dir, name), flock.SetFlag(os.O_RDONLY))
		locked, err := l.TryRLock()
		// A lock file that does not exist matches no case: nobody can hold it.
		switch {
		case errors.Is(err, fs.ErrPermission):
			return message.Errorf(message.InvalidArgument, "cannot read data directory %s: permission denied; run this command as the user who ran the cluster", dir)
		case err != nil && exists(l.Path()):
			return message.Errorf(message.InvalidArgument, "cannot check whether %s is in use: %v; copy it to a local disk", dir, err)
		case err == nil && !locked:
			return message.Errorf(message.Busy, "%s is in use by a running node; stop all nodes of the cluster first", dir)
		}
		s.closers = append(s.closers, l)
	}
	return nil
}

// read reads a node's directory, and checks that it belongs to the same cluster as the earlier ones.
func (s *salvager) read(d *dataDir) error {
	err := readJSON(filepath.Join(d.path, "identity.json"), &d.identity)
	d.replicas = owner.ReadStored(d.path, d.identity.Journal)
	if err == nil && len(d.replicas) > 0 && d.replicas[0].Cluster != d.identity.Cluster {
		err = errors.New("identity.json names another cluster than the Raft logs do")
	}
	if err != nil {
		d.identity = identity{Node: message.NoNode} // makes isCurrent false
		s.warn("%s is damaged, so its replicas do not count as intact: %v", d.path, err)
	}

	// The first cluster ID that is found becomes that of the report. An empty ID comes from a damaged file, and proves nothing.
	clusters := []string{d.identity.Cluster}
	for _, r := range d.replicas {
		clusters = append(clusters, r.Cluster)
	}
	for _, id := range clusters {
		if s.report.Cluster == "" {
			s.report.Cluster = id
			s.first = d.path
		}
		if id != "" && id != s.report.Cluster {
			return message.Errorf(message.InvalidArgument, "%s has files of cluster %s, but %s has files of cluster %s; specify the directories of one cluster", s.first, s.report.Cluster, d.path, message.Quote(id))
		}
	}
	return nil
}

func readJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := text.UnmarshalJSON(b, v); err != nil {
		return &fs.PathError{Op: "decode", Path: path, Err: err}
	}
	return nil
}

// readOrigin sets s.initial to the state that the cluster's directory (company 0) had at creation, because a log without a Raft
// snapshot starts from that state. It computes the state from the first intact file with the cluster's settings.
func (s *salvager) readOrigin() error {
	for _, d := range s.dirs {
		for _, name := range []string{"join.json", "cluster.json", "../cluster.json"} {
			var origin struct {
				Settings message.Settings `json:"settings"`
				Hosts    []string         `json:"hosts"`
				Made     int              `json:"made"` // the format at creation, if Settings has a later one
			}
			if err := readJSON(filepath.Join(d.path, name), &origin); err != nil {
				continue
			}
			if origin.Settings.Cluster == s.report.Cluster && origin.Settings.Nodes > 0 {
				origin.Settings.Version = cmp.Or(origin.Made, origin.Settings.Version)
				s.initial = ring.Plan(origin.Settings, origin.Hosts)
				return nil
			}
		}
	}
	return message.Errorf(message.Corrupt, "none of the directories has an intact join.json or cluster.json, which hold the settings of cluster %s; copy that file from any node into %s", s.report.Cluster, s.dirs[0].path)
}

// isCurrent reports whether d has the latest files of its node, and not a copy from before one of its starts. It compares d's
// identity with the last start that the cluster's directory has recorded for the node.
func (s *salvager) isCurrent(d *dataDir) bool {
	n := s.directory.Node(d.identity.Node)
	if n == nil {
		return false
	}
	if d.identity.Incarnation != n.Incarnation {
		return d.identity.Incarnation > n.Incarnation
	}
	return d.identity.Boot >= n.Boot
}
