// Package preload embeds the C library that `dmalloc run` loads into programs, and installs it in the user's cache. The library is
// plain C, so no second runtime starts in a program. Its sources are in the directory c. A module is a C file and, if other modules
// use it, a header of the same name. These are the modules, from the lowest layer to the highest:
//
//	base         error reporting and raw system calls
//	options      the environment variable DMALLOC
//	descriptors  the descriptors that the library keeps open
//	ctlsock      connections to mapd
//
//	table        the private heap: the page table that is shared with mapd (a header only)
//	chunks       the heap's layout
//	evict        the thread that evicts pages
//	pager        the start and end of paging
//	heap         allocation of runs of chunks
//	allocator    malloc and its variants
//	strings      strdup and similar functions
//	resident     pages that a thread's exit needs
//	privileges   setuid, unshare and similar functions
//
//	view         shared memory: mappings, and their userfaultfd
//	dmalloc      the public API (a header only)
//
//	board        POSIX synchronization: the table of threads that is shared with mapd
//	waiting      sleeping and waking between nodes
//	mutex        mutexes
//	condition    condition variables and barriers
//	rwlock       read-write locks
//	semaphores   unnamed semaphores
//	futex        direct futex calls
//
//	shm_handle   POSIX shared memory: the descriptors that shm_open returns
//	shm_format5  clusters that cannot resize an object
//	shm          names and permissions
//	shm_attr     size, mode and owner
//	shm_io       read, write and their variants
//	shm_map      mmap and related calls
//	shm_flock    flock
//	shm_sem      named semaphores
//	shm_exec     keeping the option shm across exec
//
//	ranks          parallel programs: the launcher's variables
//	arenas         the heap that ranks share
//	shared_malloc  dm_malloc and its variants
//
//	api          the rest of the public API
//	fork         the fork handlers
//	start        initialization
//
// Invariants:
//
//	PRELOAD1  The file is named by a hash of the sources, so a program never loads the library of another version by accident.
//	PRELOAD2  The library is the one that build.sh compiled into this program. If there is none, it is compiled on first use.
//	PRELOAD3  While no page of its heap is on another node, a program survives the exit of mapd.
//	PRELOAD4  A module uses only those listed before it; a test reads the list. Calls to libc do not count, although the
//	          dynamic linker may bind them to the library's replacements, such as fcntl and madvise.
package preload
