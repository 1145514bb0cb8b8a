// Package preload has the C library that `dmalloc run` puts into programs, and makes a file of it. The library is plain C, so no
// second runtime starts in a program. Its sources are in c:
//
//	dmalloc.h, open.c   the API for shared memory        heap.h, malloc.c, heap.c   the private heap
//	shm.h, shm*.c       POSIX shared memory              strings.c                  strdup and similar functions
//	view.c              mappings, and their userfaultfd  table.h, pager.c           the start and end of paging
//	door.c, line.c      connections to mapd              evict.c                    the thread that evicts pages
//	start.c, fork.c     the start of a process           privileges.c               setuid, unshare and similar functions
//	                                                     threads.c                  pages that a thread's exit needs
//
//	PRELOAD1  The file is named by a hash of the sources, so a program never meets the library of another version by accident.
//	PRELOAD2  It is the one that build.sh has compiled into this program, or it is compiled at its first use.
//	PRELOAD3  While no page of its heap is on another node, a program survives the end of mapd.
package preload
