// Package platform holds the system calls that differ between operating systems.
//
// Each function has two implementations. The native one uses Linux's own calls. The fallback uses only POSIX, and is what
// macOS gets. The build tag "portable" selects the fallbacks on Linux too, which is how they are tested:
//
//	unix.go        shared by Linux and macOS
//	native.go      Linux
//	fallback.go    macOS, and Linux with the tag "portable"
//	os_linux.go    what even the fallbacks cannot share: constants, the boot ID, and the call that makes a file durable
//	os_darwin.go
//	core_*.go      core dumps, for each system
//	signals.go     shared by all systems
//	os_windows.go  the few functions that the client needs
//
// A fallback may be slower or know less, but it never weakens the durability of persistent data. docs/reference/platforms.md
// lists the differences that users see.
package platform
