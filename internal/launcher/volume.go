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
		"lost+found", "aquota.user", "aquota.group", "quota.user", "quota.group", ".zfs", ".snapshot", ".snapshots", "~snapshot", // file systems
		"@eaDir", "#recycle", "#snapshot", "@Recycle", ".etc", // storage servers
		".DS_Store", ".fseventsd", ".Spotlight-V100", ".TemporaryItems", ".DocumentRevisions-V100", ".localized", ".metadata_never_index", // macOS
		"System Volume Information", "$RECYCLE.BIN", "Thumbs.db", "desktop.ini", // Windows
		".directory", ".hidden", ".keep", ".gitkeep", // Linux desktops, and placeholders
	}
	systemPrefixes = []string{".Trash", "._", ".nfs", ".fuse_hidden"}
)

func isSystemFile(name string) bool {
	return slices.ContainsFunc(systemNames, func(s string) bool { return strings.EqualFold(s, name) }) ||
		slices.ContainsFunc(systemPrefixes, func(p string) bool { return strings.HasPrefix(name, p) })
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

// moveAside renames a node's directory to unusedName(base), and returns the new name. The files of a mount point move into a subdirectory.
func moveAside(dir, base string) (to string, err error) {
	to = unusedName(base)
	if err := os.Rename(dir, to); !errors.Is(err, unix.EBUSY) {
		return to, err
	}
	to = unusedName(filepath.Join(dir, filepath.Base(dir)))
	names, err := dataFiles(dir)
	if err == nil {
		err = os.Mkdir(to, 0o700)
	}
	for _, name := range names {
		if err == nil {
			err = os.Rename(filepath.Join(dir, name), filepath.Join(to, name))
		}
	}
	return to, err
}

// removeFiles deletes a node's directory. A mount point and its system files stay.
func removeFiles(dir string) error {
	err := os.RemoveAll(dir)
	if names, unreadable := dataFiles(dir); unreadable == nil && len(names) == 0 {
		return nil
	}
	return err
}

// VolatileWarning returns a warning if a data directory, or a node's directory in it, is stored in memory, and else "".
func VolatileWarning(dir string) string {
	paths := []string{dir}
	names, _ := dataFiles(dir) // whoever uses the directory reports errors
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
