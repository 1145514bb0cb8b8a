package initguard

import (
	"os"
	"syscall"
)

var (
	left     bool // the process has left its working directory
	original = -1 // a descriptor of that directory; -1 if the user lacks the search (execute) permission for it
)

// init leaves the working directory if it may contain one of Dragonboat's settings files. That includes the case in which the
// check itself fails, for example for lack of permission.
func init() {
	for _, name := range []string{"dragonboat-hard-settings.json", "dragonboat-soft-settings.json"} {
		_, err := os.Stat(name)
		if !left && !os.IsNotExist(err) {
			original, _ = syscall.Open(".", oPath|syscall.O_DIRECTORY|syscall.O_CLOEXEC, 0)
			left = os.Chdir("/proc") == nil || os.Chdir("/") == nil // nobody can create files in /proc
		}
	}
}

// RestoreWorkingDirectory gives relative paths their meaning back. Call it once, after Dragonboat's initialization.
//
// A process cannot return to a directory for which it lacks the search permission. In that case it moves to a deleted directory
// without permissions, where every relative path fails as it would have. If it cannot create one, it stays in /proc.
func RestoreWorkingDirectory() {
	if !left {
		return
	}
	if original >= 0 {
		defer syscall.Close(original)
		if syscall.Fchdir(original) == nil {
			return
		}
	}

	for _, parent := range []string{os.TempDir(), "/tmp", "/dev/shm"} {
		if dir, err := os.MkdirTemp(parent, "dmalloc-cwd-"); err == nil {
			// None of these can fail, because the directory is ours.
			_ = os.Chdir(dir)
			_ = os.Chmod(dir, 0)
			_ = os.Remove(dir)
			return
		}
	}
}
