// Package uffd is Linux's userfaultfd, as far as shared memory needs it: a program registers its mapping of a file, and another
// process hears of its faults and answers them.
//
//	UFFD1  A registered mapping reaches a page of its file only after Allow, also if the file has the page.
//	UFFD2  Allow wakes the threads that wait, also where the page was mapped already.
//
// What the kernel can do is tried, never guessed from its version.
package uffd
