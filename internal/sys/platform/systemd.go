package platform

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
)

// privateMount matches what follows the device in a line of /proc/self/mountinfo, if systemd made the mount for PrivateTmp.
const privateMount = `\S*/systemd-private-` + // PrivateTmp=yes: a directory below the host's /tmp or /var/tmp
	`|(/tmp /tmp|/var-tmp /var/tmp) .* - tmpfs ` + // PrivateTmp=disconnected: two directories of a new tmpfs
	`|/ /tmp .* - tmpfs .*mode=700` // the same, in a unit that has no /var/tmp

// InPrivateTmp reports whether a directory, which need not exist yet, is one that systemd deletes when this service stops. With the
// setting PrivateTmp, systemd mounts such directories over /tmp and /var/tmp.
func InPrivateTmp(dir string) bool {
	f, err := os.Open(dir + "/.") // the suffix keeps a FIFO from blocking
	if err != nil {
		// The directory cannot be opened, so judge by where it would be created: at the target if it is a dangling link, and otherwise
		// in its parent. The walk through the parents ends at the root, which is its own parent.
		target, _ := os.Readlink(dir)
		if filepath.IsAbs(target) && errors.Is(err, fs.ErrNotExist) { // the link's target may exist only outside the service
			return !strings.Contains(target, "..") && InPrivateTmp(target) // filepath.Dir could turn ".." into a loop
		}
		parent := filepath.Dir(dir)
		return parent != dir && InPrivateTmp(parent)
	}
	defer f.Close()

	// Find the ID of the directory's mount, and then that mount's line.
	info, _ := os.ReadFile(fmt.Sprint("/proc/self/fdinfo/", f.Fd())) // without /proc there is no systemd
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	id := regexp.MustCompile(`mnt_id:\s*(\d+)`).FindSubmatch(info)
	if id == nil {
		return false
	}
	// A line begins with the mount's ID, its parent's ID and the device.
	return regexp.MustCompile(fmt.Sprintf(`(?m)^%s \S+ \S+ (%s)`, id[1], privateMount)).Match(mounts)
}

// ExplainSandbox adds advice to a node's failure to write in dir, if the sandbox of a systemd unit may have caused it.
func ExplainSandbox(dir string, err error) error {
	const advice = "%w (under systemd, create the directory for the node's user, add ReadWritePaths=%s%s with `systemctl edit dmalloc`, and restart the node)"
	switch {
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf(advice, err, dir, "")
	case errors.Is(err, fs.ErrPermission) && os.Getenv("INVOCATION_ID") != "":
		// systemd sets INVOCATION_ID for its services. ProtectHome=yes overrides ReadWritePaths, so it needs advice of its own.
		return fmt.Errorf(advice, err, dir, " and, for a home directory, ProtectHome=read-only")
	}
	return err
}
