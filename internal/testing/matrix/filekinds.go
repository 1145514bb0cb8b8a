package matrix

import (
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// FileKind is a kind of file that a node writes, and what the node must do if such a file is damaged or missing at its start.
type FileKind struct {
	Pattern string // for path.Match, relative to the node's directory

	// essential says that the node may refuse to start, with a message that names the cause and the remedy. Otherwise it must
	// start, and repair what it needs.
	essential bool
	// afterCrash says that the file has its content only while the node runs, so the node is killed instead of stopped.
	afterCrash bool
	// Transient says that the file exists only briefly, or with some settings. A test damages it only if it happens to exist.
	Transient bool
}

// ownSnapshotFiles matches a file that a Raft snapshot has only if the node has written it, and not received it.
const ownSnapshotFiles = "raft/*/*/snapshot-part-*/snapshot-*/snapshot-*/snapshot.metadata"

// FileKinds lists every kind of file in a node's directory.
func FileKinds() []FileKind {
	const (
		raft     = "raft/*/*/" // Dragonboat's directories for the host and for the cluster
		log      = raft + "tandb/node-*/"
		snapshot = raft + "snapshot-part-*/snapshot-*/snapshot-*/"
	)
	all := []FileKind{
		{Pattern: "identity.json", essential: true},
		{Pattern: "signing.key", essential: true},
		{Pattern: "starts.json"},
		{Pattern: "elections.json"},
		{Pattern: "lock"},
		{Pattern: "probe", Transient: true},
		{Pattern: "unflushed.json", afterCrash: true, Transient: true},
		{Pattern: "long-promises", afterCrash: true, Transient: true},
		{Pattern: "runs-*", afterCrash: true, Transient: true},
		{Pattern: "seed-*", essential: true, Transient: true},
		{Pattern: "*.tmp", afterCrash: true, Transient: true},

		{Pattern: "journal", essential: true, afterCrash: true},
		{Pattern: "journal.new", essential: true, afterCrash: true},
		{Pattern: "raft/LOCK"},
		{Pattern: "raft/NODEHOST.ID", essential: true},
		{Pattern: "raft/dragonboat.ds", essential: true},
		{Pattern: raft + "tandb/LOCK"},
		{Pattern: raft + "tandb/bootstrap/BOOTSTRAP-*", essential: true},
		{Pattern: log + "CURRENT", essential: true},
		{Pattern: log + "MANIFEST-*", essential: true},
		{Pattern: log + "*.log", essential: true},
		{Pattern: log + "*.index", essential: true},
		{Pattern: snapshot + "*.gbsnap", essential: true},
		{Pattern: ownSnapshotFiles, essential: true},
		{Pattern: snapshot + "dragonboat.snapshot.message", essential: true, afterCrash: true, Transient: true},
		{Pattern: raft + "snapshot-part-*/snapshot-*/DELETED.dragonboat", Transient: true}, // what a removed replica leaves

		{Pattern: "registers/LOCK"},
		{Pattern: "registers/MANIFEST", essential: true},
		{Pattern: "registers/MANIFEST.new", afterCrash: true, Transient: true},
		{Pattern: "registers/*.reg", essential: true},

		{Pattern: "snapshots/pieces-*.blob"},
	}
	for _, store := range []string{"snapshots", "receipts"} {
		for _, name := range []string{
			".syncs", "/LOCK", "/MANIFEST-*", "/OPTIONS-*", "/marker.manifest.*", "/marker.format-version.*", "/*.sst", "/*.log",
		} {
			all = append(all, FileKind{Pattern: store + name})
		}
		all = append(all, FileKind{Pattern: store + ".damaged-*/*", Transient: true})
	}
	return all
}

// FilesByKind returns the paths of the files in a node's directory, by the Pattern of their kind. Those of no kind are under "".
func FilesByKind(dir string) map[string][]string {
	kinds := FileKinds()
	all := map[string][]string{}
	_ = filepath.WalkDir(dir, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() { // a running node may delete a directory at any time
			return nil
		}
		name := strings.TrimPrefix(file, dir+"/")
		pattern := ""
		if i := slices.IndexFunc(kinds, func(k FileKind) bool { return k.matches(name) }); i >= 0 {
			pattern = kinds[i].Pattern
		}
		all[pattern] = append(all[pattern], file)
		return nil
	})
	return all
}

// isScrubbed reports whether the node may find damage to such a file only by reading it in the background.
func (k FileKind) isScrubbed() bool {
	return strings.HasSuffix(k.Pattern, ".sst") || strings.HasSuffix(k.Pattern, ".blob")
}

func (k FileKind) matches(name string) bool {
	matched, _ := path.Match(k.Pattern, name) // the patterns are valid
	return matched
}
