// Package preload has the C library that `dmalloc run` puts into programs, and makes a file of it. The library is plain C, so no
// second runtime starts in a program. Its sources are in c:
//
//	dmalloc.h, open.c   the calls for shared memory           heap.h, malloc.c, heap.c   the private heap
//	shm.c               shm_open and what belongs to it       pager.c                    its cold chunks, elsewhere
//	view.c              mappings, and their userfaultfd       start.c, door.c            options, fork, the way to mapd
//
//	PRELOAD1  The file is named by a hash of the sources, so a program never meets the library of another version by accident.
//	PRELOAD2  It is the one that build.sh has compiled into this program, or it is compiled at its first use.
//	PRELOAD3  While no chunk of its heap is elsewhere, a program does not notice the end of mapd.
package preload
