// Package uffd wraps the parts of Linux's userfaultfd that mapped memory needs. A program registers its mapping of a file, and
// another process receives the page faults and resolves them.
//
//	UFFD1  A registered mapping can access a page of its file only after Allow, even if the page is present in the file.
//	UFFD2  Allow wakes the waiting threads, even if the page was already mapped.
//
// The package probes for kernel features, and never infers them from the kernel's version.
package uffd
