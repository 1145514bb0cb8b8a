// Package preload embeds the C library that `dmalloc run` loads into programs, and installs it in the user's cache. The library is
// plain C, so no second runtime starts in a program. The Go code only builds and installs the library, and checks whether a program
// would load it. The rest of this comment is a map of the C code.
//
// The library's sources are in the directory c. A module is a C file and, if other modules use it, a header of the same name. These
// are the modules, from the lowest layer to the highest:
//
//	base         error reporting and raw system calls
//	options      the environment variable DMALLOC
//	descriptors  the descriptors that the library keeps open
//	ctlsock      connections to mapd
//	ranks        the variables of a job's launcher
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
//	staging      reading and writing without privileges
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
//	shm          names and permissions
//	shm_attr     size, mode and owner
//	shm_io       read, write and their variants
//	shm_map      mmap and related calls
//	shm_flock    flock
//	shm_sem      named semaphores
//	shm_exec     keeping the option shm across exec
//
//	apart          parallel programs: separate addresses for each rank's private memory
//	sparse         the used ranges of a sparse heap, and freeing its pages
//	arenas         the heap that ranks share
//	shared_malloc  dm_malloc and its variants
//
//	api          the rest of the public API
//	fork         the fork handlers
//	start        initialization
//
// The directory threads has a second library, for `dmalloc run --threads`. docs/design/threads.md explains its design, and what it
// assumes about glibc and the kernel. It includes the modules that its file flags names, and adds these:
//
//	masks        signal masks (a header only)
//	job          the rank, variables that all ranks share, and refusals
//	own_calls    private replacements for the C library: errno and system calls
//	own_strings  memcpy, strlen and similar functions
//	own_printf   snprintf
//	own_malloc   private memory
//	own_threads  mutexes and thread-specific data
//	worker       the library's own threads
//	rpc          calls between ranks, through shared memory
//	files        keeping the library's descriptors and the program's apart
//	mailbox      datagrams between ranks
//	buffers      the table of the buffers that travel with a system call
//	callee       making the system calls that other ranks send
//
//	trap        the program's system calls: what a handler gets, and how a signal interrupts it
//	stacks      the stacks of handlers, and signal frames
//	routing     signals to the whole process
//	thread      the IDs and the end of the program's threads
//	machines    the ranks' processors
//	placement   the rank of a new thread
//	signals     signal actions and delivery
//	caller      sending a system call to another rank
//	clocks      time
//	futexes     waiting and waking
//	home        forwarding a call to rank 0
//	procfs      the program's entries in /proc
//	clone       creating threads
//	terminal    /dev/tty
//	scratch     files in /dev/shm that are mapped with MAP_SHARED
//	mappings    the table of the program's mappings
//	mmap        mmap and related calls
//	padding     pages of their own for some small blocks
//	main_stack  the size of the main thread's stack
//	process     calls that work only with some arguments
//	allocation  malloc and its variants
//	report      the line about time spent waiting for pages
//	calls       the table of system calls
//	filter      the seccomp filter and the handler of SIGSYS
//
//	vdso    startup: the kernel's code in the process, on the other ranks
//	survey  listing the program's memory
//	image   moving that memory to the heap
//	begin   the order of these steps
//
// format.sh formats both libraries.
//
// Invariants:
//
//	PRELOAD1  A library's file is named by a hash of its sources, so a program never loads another version by accident.
//	PRELOAD2  The library is the one that build.sh compiled into this program. If there is none, it is compiled on first use.
//	PRELOAD3  While no page of its heap is on another node, a program survives the exit of mapd.
//	PRELOAD4  A module uses only those listed before it; a test reads the list. Calls to libc do not count, although the
//	          dynamic linker may bind them to the library's replacements, such as fcntl and madvise.
//	PRELOAD5  With --threads, every system call is in the table of calls.c, or ends the program with a message. The exception is
//	          calls that older kernels lack. Of those, close_range works, and the others fail as they would there.
//	PRELOAD6  Once the program's memory has moved, the second library leaves the C library's state alone, which is then shared. A
//	          test lists the functions that it imports for its start.
package preload
