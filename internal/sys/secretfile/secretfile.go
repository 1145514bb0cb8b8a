package secretfile

import "io/fs"

// Private reports whether only the file's owner has access, or root owns it and lets one other group read it. The second
// form is how an administrator gives a service a key that it cannot change, and how Kubernetes mounts a Secret for a pod
// that does not run as root.
func Private(info fs.FileInfo) bool {
	const groupRead = 0o040
	shared := info.Mode().Perm() & 0o077 // the permissions of the group and of others
	if shared == 0 {
		return true
	}
	return shared == groupRead && grantedByRoot(info)
}
