/* Unmaps parts of mappings, and prints what works there afterwards. The output must be the same with and without --threads.
 * With an argument, it instead makes a call that --threads refuses. */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define PAGE ((size_t)4096)
#define SIZE (4 * PAGE)
#define READ_WRITE (PROT_READ | PROT_WRITE)
#define ANONYMOUS (MAP_PRIVATE | MAP_ANONYMOUS)
#define SHOW(call) printf("%s: %s\n", #call, (long)(call) == -1 ? strerror(errno) : "ok")

/* Two ranks on one machine take threads in turn. */
enum { THREADS = 2 };

static __thread sigjmp_buf after_fault;

static void on_fault(int signal) {
	siglongjmp(after_fault, signal);
}

/* print_page prints the first byte of a page, or "-" if reading it faults, and then "w" if it can be written. */
static void print_page(volatile char *page) {
	if (sigsetjmp(after_fault, 1) == 0) {
		printf(" %d", *page);
	} else {
		printf(" -");
	}
	if (sigsetjmp(after_fault, 1) == 0) {
		page[1] = 1;
		printf("w");
	}
}

static void *print_pages(void *pages) {
	for (size_t offset = 0; offset < SIZE; offset += PAGE) {
		print_page((char *)pages + offset);
	}
	printf("\n");
	return NULL;
}

static void print_everywhere(char *pages) {
	for (int i = 0; i < THREADS; i++) {
		pthread_t thread;
		assert(pthread_create(&thread, NULL, print_pages, pages) == 0);
		assert(pthread_join(thread, NULL) == 0);
	}
}

static char *map_filled(int flags, int fd) {
	char *p = mmap(NULL, SIZE, READ_WRITE, flags, fd, 0);
	assert(p != MAP_FAILED);
	return memset(p, 7, SIZE);
}

static void use_hole(char *p, size_t offset) {
	char *hole = p + offset;
	assert(munmap(hole, PAGE) == 0);
	print_everywhere(p);

	SHOW(msync(hole, PAGE, MS_ASYNC));
	SHOW(msync(p, SIZE, MS_SYNC));
	SHOW(madvise(hole, PAGE, MADV_WILLNEED));
	SHOW(madvise(hole, PAGE, MADV_DONTNEED));
	SHOW(mremap(hole, PAGE, 2 * PAGE, MREMAP_MAYMOVE));
	SHOW(mremap(p, SIZE, 2 * SIZE, MREMAP_MAYMOVE));
	SHOW(mprotect(hole, PAGE, READ_WRITE));
	SHOW(mprotect(p, SIZE, PROT_READ));
	SHOW(munmap(hole, PAGE));
	print_everywhere(p);

	assert(mmap(hole, PAGE, READ_WRITE, ANONYMOUS | MAP_FIXED, -1, 0) == hole);
	SHOW(msync(p, SIZE, MS_SYNC));
	print_everywhere(p);
}

static void shrink_and_grow(void) {
	char *p = map_filled(ANONYMOUS, -1);
	assert(mremap(p, SIZE, PAGE, 0) == p);
	print_everywhere(p);
	assert(mremap(p, PAGE, 2 * PAGE, 0) == p);
	print_everywhere(p);

	/* The next mapping may get the same addresses. */
	assert(munmap(p, 2 * PAGE) == 0);
	print_everywhere(map_filled(ANONYMOUS, -1));
}

/* The file must get the stores to a page that was unmapped earlier than the others. */
static void unmap_part_of_scratch_file(void) {
	int fd = open("/dev/shm", O_TMPFILE | O_RDWR, 0600);
	assert(fd >= 0 && ftruncate(fd, SIZE) == 0);
	char *p = map_filled(MAP_SHARED, fd);
	assert(munmap(p + PAGE, PAGE) == 0);
	print_everywhere(p);
	SHOW(msync(p, PAGE, MS_SYNC));

	p[0] = 8;
	assert(munmap(p, SIZE) == 0);
	static char contents[SIZE];
	assert(pread(fd, contents, SIZE, 0) == SIZE);
	print_pages(contents);
}

static void get_refused(const char *what) {
	if (strcmp(what, "MAP_FIXED_NOREPLACE") == 0) {
		mmap((void *)0x10000000, PAGE, READ_WRITE, ANONYMOUS | MAP_FIXED_NOREPLACE, -1, 0);
	} else if (strcmp(what, "MAP_32BIT") == 0) {
		map_filled(ANONYMOUS | MAP_32BIT, -1);
	} else if (strcmp(what, "MAP_GROWSDOWN") == 0) {
		map_filled(ANONYMOUS | MAP_GROWSDOWN, -1);
	} else if (strcmp(what, "MADV_DONTNEED") == 0) {
		madvise(map_filled(MAP_PRIVATE, open("/proc/self/exe", O_RDONLY)), PAGE, MADV_DONTNEED);
	}
}

int main(int argc, char **argv) {
	if (argc > 1) {
		get_refused(argv[1]);
		return 0;
	}
	signal(SIGSEGV, on_fault);

	/* glibc keeps this stack for later threads. Natively, a new one could fill a hole. */
	print_everywhere(map_filled(ANONYMOUS, -1));

	use_hole(map_filled(ANONYMOUS, -1), 0);
	use_hole(map_filled(ANONYMOUS, -1), PAGE);
	use_hole(map_filled(ANONYMOUS, -1), SIZE - PAGE);

	static _Alignas(PAGE) char variable[SIZE];
	use_hole(memset(variable, 7, SIZE), PAGE);

	shrink_and_grow();
	unmap_part_of_scratch_file();
	SHOW(msync(NULL, PAGE, MS_ASYNC));
	SHOW(msync(variable + 1, PAGE, MS_ASYNC));
}
