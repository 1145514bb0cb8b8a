package launcher

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"dmalloc/message"
)

// This file serves nodes that run without a launcher. They derive their settings by the launcher's rules, and can take over the
// files of a node that a launcher has run.

// NewSettings returns the settings of a new cluster, without its ID.
func (c Config) NewSettings() (message.Settings, error) {
	c, err := c.withDefaults()
	if err != nil {
		return message.Settings{}, err
	}
	s, err := c.resolveSettings(nil) // nil: there is no existing cluster
	s.Cluster = ""
	return s, err
}

// Resume returns the settings of an existing cluster, with the changes that c asks for. It refuses to change a setting
// that was fixed when the cluster was created.
func (c Config) Resume(s message.Settings) (message.Settings, error) {
	c.applyMutable(&s) // the settings that may change at each start
	c.Nodes = 0        // skip the check of the number of nodes, which needs the launcher's state
	return s, c.checkImmutable(&clusterState{Settings: s})
}

// IgnoredReplicas returns a warning if c asks for other numbers of replicas than the running cluster has, and otherwise "".
func (c Config) IgnoredReplicas(d *message.Directory) string {
	// The directory has the current numbers if they were changed since creation, and otherwise 0.
	owners := cmp.Or(d.Replicas, d.Settings.Replicas)
	registers := cmp.Or(d.RegisterReplicas, d.Registers.Replicas)
	ownersMatch := c.Replicas == 0 || c.Replicas == owners
	registersMatch := c.RegisterReplicas == 0 || c.RegisterReplicas == registers
	if ownersMatch && registersMatch {
		return ""
	}
	return fmt.Sprintf(
		"the cluster keeps --replicas %d and --register-replicas %d, because these options apply only at creation; to change them, run `replicas COUNT`",
		owners, registers)
}

// Origin returns how a launcher created the cluster that the node directory dir belongs to. It reads the node's copy of
// cluster.json, or else the original in the parent directory. ok is false if there is neither.
func Origin(dir string) (settings message.Settings, hosts []string, ok bool, err error) {
	for _, candidate := range []string{dir, filepath.Dir(dir)} {
		path := filepath.Join(candidate, clusterFile)
		b, readErr := os.ReadFile(path)
		if errors.Is(readErr, fs.ErrNotExist) {
			continue
		}
		if readErr != nil {
			err = message.Errorf(message.InvalidArgument, "cannot read %s: %v", path, readErr)
			continue
		}

		var state *clusterState
		state, err = decodeState(dir, path, b)
		if err == nil {
			return state.initialSettings(), state.Hosts, true, nil
		}
	}
	return settings, nil, false, err
}

// IsLauncherDirectory reports whether dir is the data directory of a whole cluster, as opposed to that of one node.
func IsLauncherDirectory(dir string) bool {
	all, _ := readCopies(dir)                                           // the copies of cluster.json in node directories under dir
	agentLocks, _ := filepath.Glob(filepath.Join(dir, "warden-*.lock")) // the lock files of host agents
	return len(all) > 0 || len(agentLocks) > 0
}
