// Package uffd wraps the parts of Linux's userfaultfd that mapped memory needs. A program registers its mapping of a file, and
// another process receives the page faults and resolves them.
//
// The kernel reports three kinds of fault: missing (the page is not in the file), minor (it is in the file, but not yet mapped into
// the program), and write-protect (the program writes to a page that is mapped for reading only).
//
//	UFFD1  A registered mapping can access a page of its file only after Allow, even if the page is present in the file.
//	UFFD2  Allow wakes the waiting threads, even if the page was already mapped.
//
// The package probes for kernel features, and never infers them from the kernel's version.
package uffd
