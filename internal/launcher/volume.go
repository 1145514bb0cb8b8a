package launcher

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/platform"
)

// A data directory, or a node's directory inside it, may be the root of a volume. Such a directory is never quite empty,
// and cannot be renamed or removed.

// systemNames and systemPrefixes name what file systems, storage servers and desktops create by themselves.
var (
	systemNames = []string{
		// File systems.
		"lost+found", "aquota.user", "aquota.group", "quota.user", "quota.group", ".zfs", ".snapshot", ".snapshots", "~snapshot",
		// Storage servers.
		"@eaDir", "#recycle", "#snapshot", "@Recycle", ".etc",
		// macOS.
		".DS_Store", ".fseventsd", ".Spotlight-V100", ".TemporaryItems", ".DocumentRevisions-V100", ".localized",
		".metadata_never_index",
		// Windows.
		"System Volume Information", "$RECYCLE.BIN", "Thumbs.db", "desktop.ini",
		// Linux desktops, and placeholders.
		".directory", ".hidden", ".keep", ".gitkeep",
	}
	systemPrefixes = []string{".Trash", "._", ".nfs", ".fuse_hidden"}
)

// isSystemFile reports whether a name matches systemNames, ignoring case, or systemPrefixes.
func isSystemFile(name string) bool {
	sameName := func(systemName string) bool { return strings.EqualFold(systemName, name) }
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return slices.ContainsFunc(systemNames, sameName) || slices.ContainsFunc(systemPrefixes, hasPrefix)
}

// isForeign reports whether an entry of dir is a system file, or something that moveAside has put there.
func isForeign(dir, name string) bool {
	return isSystemFile(name) || strings.HasPrefix(name, filepath.Base(dir)+asideSuffix)
}

// dataFiles lists a directory without its foreign entries.
func dataFiles(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if !isForeign(dir, e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// asideSuffix, followed by a number, is appended to the name of a directory that is moved aside.
const asideSuffix = ".lost-"

// unusedName returns the first of path.lost-1, path.lost-2, … that does not exist.
func unusedName(path string) string {
	for i := 1; ; i++ {
		name := fmt.Sprint(path, asideSuffix, i)
		if _, err := os.Lstat(name); err != nil {
			return name
		}
	}
}

// moveAside renames a node's directory to unusedName(base), and returns the new name. A mount point cannot be renamed, so its
// files move into a new subdirectory of it instead.
func moveAside(dir, base string) (to string, err error) {
	to = unusedName(base)
	err = os.Rename(dir, to)
	if !errors.Is(err, unix.EBUSY) {
		return to, err
	}

	// dir is a mount point.
	to = unusedName(filepath.Join(dir, filepath.Base(dir))) // such as node-3/node-3.lost-1, which isForeign recognizes
	names, err := dataFiles(dir)
	if err != nil {
		return to, err
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return to, err
	}
	for _, name := range names {
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(to, name)); err != nil {
			return to, err
		}
	}
	return to, nil
}

// removeFiles deletes a node's directory. A mount point and its system files stay.
func removeFiles(dir string) error {
	removeErr := os.RemoveAll(dir)
	remaining, err := dataFiles(dir)
	if err == nil && len(remaining) == 0 {
		return nil
	}
	return removeErr
}

// VolatileWarning returns a warning if a data directory, or a node's directory in it, is stored in memory, and else "".
func VolatileWarning(dir string) string {
	paths := []string{dir}
	names, _ := dataFiles(dir) // the code that uses the directory reports errors
	for _, name := range names {
		if strings.HasPrefix(name, "node-") {
			paths = append(paths, filepath.Join(dir, name))
		}
	}

	for _, path := range paths {
		if kind := platform.MemoryFileSystem(path); kind != "" {
			return fmt.Sprintf("%s is on %s, which is stored in memory, so its data will be lost when the machine restarts; point --data to a directory on a disk", path, kind)
		}
	}
	return ""
}
