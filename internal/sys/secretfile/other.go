//go:build !unix

package secretfile

import "io/fs"

func grantedByRoot(fs.FileInfo) bool { return false }
