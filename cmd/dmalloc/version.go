package main

import (
	"runtime/debug"
	"strings"
)

// version returns the module version that `go build` recorded. If the module was replaced, it returns the replacement's version.
func version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return unversioned
	}
	m := &info.Main
	if m.Replace != nil {
		m = m.Replace
	}
	return packageVersion(m.Version)
}

// unversioned is the version of a binary that was built outside a git checkout, or without VCS stamping.
const unversioned = "devel"

// packageVersion converts a module version to one that is valid in .deb and .rpm packages. They do not allow "-", and they sort a
// version with "~" before its release, as Go does for a version with "-".
//
//	v1.2.0                                1.2.0
//	v1.2.1-0.20261218163637-7e04293b197d  1.2.1~0.20261218163637.7e04293b197d
func packageVersion(version string) string {
	if !strings.HasPrefix(version, "v") {
		return unversioned
	}
	release, rest, pre := strings.Cut(version[1:], "-")
	if !pre {
		return release
	}
	return release + "~" + strings.ReplaceAll(rest, "-", ".")
}
