/* System calls from threads that are not on rank 0. Without an argument, it runs every check and prints its name. With one, a thread
 * does what that names. */
#define _GNU_SOURCE
#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <time.h>
#include <unistd.h>

enum {
	PAGE = 4096,
	THREADS = 4,      /* enough to reach every rank */
	RANK_SHIFT = 22,  /* a thread's ID has its rank above these bits */
	LIBRARY_FD = 900, /* the first of the library's descriptors */
};

#define FAILS(call, error) assert((call) == -1 && errno == (error))

typedef void *body(void *);

static pthread_t start(body *f, void *argument) {
	pthread_t t;
	assert(pthread_create(&t, NULL, f, argument) == 0);
	return t;
}

static void join(pthread_t t) {
	assert(pthread_join(t, NULL) == 0);
}

static void on_each_rank(body *f) {
	for (int i = 0; i < THREADS; i++)
		join(start(f, NULL));
}

static int scratch_file(void) {
	int fd = memfd_create("scratch", 0);
	assert(fd >= 0);
	return fd;
}

/* The sizes are on both sides of the largest buffer that a message carries. A short read leaves the rest of its buffer alone. */
static void *copy_buffers(void *unused) {
	static const size_t sizes[] = {0, 1, PAGE + 1, 128 << 10, (128 << 10) + 1};
	for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
		size_t size = sizes[i];
		char *written = malloc(size + 1);
		char *got = memset(malloc(size + 1), '-', size + 1);
		for (size_t j = 0; j < size; j++)
			written[j] = (char)(j % 251);

		int fd = scratch_file();
		struct stat status;
		assert(write(fd, written, size) == (long)size);
		assert(fstat(fd, &status) == 0 && status.st_size == (long)size);
		assert(pread(fd, got, size, (long)size / 2) == (long)(size - size / 2));
		assert(got[size - size / 2] == '-');
		assert(lseek(fd, 0, SEEK_SET) == 0 && read(fd, got, size) == (long)size);
		assert(memcmp(got, written, size) == 0 && got[size] == '-');
		assert(close(fd) == 0);
		free(written);
		free(got);
	}
	return unused;
}

static void *use_names(void *unused) {
	char target[8] = "-------";
	struct statx status;
	assert(mkdir("directory", 0700) == 0 && symlink("abc", "directory/old") == 0);
	assert(rename("directory/old", "directory/new") == 0);
	assert(readlink("directory/new", target, sizeof target) == 3 && strcmp(target, "abc----") == 0);
	assert(statx(AT_FDCWD, "directory/new", AT_SYMLINK_NOFOLLOW, STATX_SIZE, &status) == 0 && status.stx_size == 3);

	DIR *directory = opendir("directory");
	int entries = 0;
	while (readdir(directory))
		entries++;
	assert(entries == 3 && closedir(directory) == 0);
	assert(unlink("directory/new") == 0 && rmdir("directory") == 0);
	return unused;
}

static void *pass_bad_pointers(void *unused) {
	char *pages = mmap(NULL, 3 * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	char *forbidden = pages + PAGE;
	char *read_only = pages + 2 * PAGE;
	char *volatile unmapped = (char *)8;
	assert(mprotect(forbidden, PAGE, PROT_NONE) == 0 && mprotect(read_only, PAGE, PROT_READ) == 0);

	/* A failed read consumes nothing, and an earlier error takes precedence. */
	int fds[2];
	assert(pipe(fds) == 0 && write(fds[1], "abc", 3) == 3);
	FAILS(write(fds[1], forbidden, 1), EFAULT);
	FAILS(write(fds[1], unmapped, 1), EFAULT);
	FAILS(write(-1, forbidden, 1), EBADF);
	FAILS(read(fds[0], read_only, 3), EFAULT);
	FAILS(read(fds[0], unmapped, 3), EFAULT);
	FAILS(fstat(fds[0], (struct stat *)read_only), EFAULT);

	/* Only the bytes that the kernel touches need to be accessible. */
	assert(read(fds[0], forbidden - 3, 100) == 3 && memcmp(forbidden - 3, "abc", 3) == 0);
	FAILS(access(forbidden - 3, F_OK), EFAULT);
	FAILS(access(unmapped, F_OK), EFAULT);
	FAILS(open(forbidden, O_RDONLY), EFAULT);
	assert(access(strcpy(forbidden - 2, "/"), F_OK) == 0);

	char long_path[2 * PAGE] = "";
	memset(long_path, '/', PAGE);
	FAILS(access(long_path, F_OK), ENAMETOOLONG);
	assert(access(long_path + 1, F_OK) == 0);
	return unused;
}

static __thread volatile sig_atomic_t broken_pipes;

static void count_broken_pipe(int signal) {
	(void)signal;
	broken_pipes++;
}

static void *read_and_close(void *fd) {
	char byte;
	assert(read(*(int *)fd, &byte, 1) == 1 && close(*(int *)fd) == 0);
	return NULL;
}

/* A write that is cut short raises SIGPIPE too. The signal must go to its caller, and not to that of a later call. */
static void *break_pipe(void *unused) {
	static char data[100 << 10];
	int fds[2];
	assert(pipe(fds) == 0 && fcntl(fds[1], F_SETPIPE_SZ, PAGE) == PAGE);
	signal(SIGPIPE, count_broken_pipe);

	pthread_t reader = start(read_and_close, &fds[0]);
	assert(write(fds[1], data, sizeof data) == PAGE && broken_pipes == 1);
	join(reader);
	return unused;
}

enum { CROWD = 800 }; /* on three ranks, more threads than a rank has channels */
static int crowd_pipe[2];
static atomic_int arrivals;

static void *read_one_byte(void *unused) {
	char byte;
	arrivals++;
	assert(read(crowd_pipe[0], &byte, 1) == 1);
	return unused;
}

static void block_in_a_crowd(void) {
	static pthread_t all[CROWD];
	static char bytes[CROWD];
	pthread_attr_t small;
	pthread_attr_init(&small);
	pthread_attr_setstacksize(&small, 56 << 10);

	assert(pipe(crowd_pipe) == 0);
	for (int i = 0; i < CROWD; i++)
		assert(pthread_create(&all[i], &small, read_one_byte, NULL) == 0);
	while (arrivals < CROWD)
		usleep(1000);
	assert(write(crowd_pipe[1], bytes, CROWD) == CROWD);
	for (int i = 0; i < CROWD; i++)
		join(all[i]);
}

/* The library's descriptors appear not to be open, and the program can have their numbers. */
static void *take_descriptors(void *unused) {
	closefrom(3);
	for (int fd = LIBRARY_FD; fd < LIBRARY_FD + 10; fd++)
		FAILS(close(fd), EBADF);
	for (int fd = LIBRARY_FD; fd < LIBRARY_FD + 10; fd++)
		assert(dup2(STDOUT_FILENO, fd) == fd && write(fd, ".", 1) == 1);
	closefrom(3);
	assert(open("/dev/null", O_RDONLY) == 3);
	return unused;
}

static atomic_bool grown;

static void *reopen_input(void *unused) {
	while (!grown)
		assert(close(0) == 0 && open("/dev/null", O_RDONLY) == 0);
	return unused;
}

/* While the heap grows, the library makes requests to mapd. They must not take the lowest free number. */
static void keep_numbers(void) {
	pthread_t reopener = start(reopen_input, NULL);
	for (int i = 0; i < 24; i++) {
		char *volatile block = malloc(4 << 20);
		assert(block);
	}
	grown = true;
	join(reopener);
}

static void *check_processor(void *unused) {
	unsigned count = (unsigned)get_nprocs();
	unsigned by_libc;
	unsigned by_kernel;
	assert(getcpu(&by_libc, NULL) == 0 && syscall(SYS_getcpu, &by_kernel, NULL, NULL) == 0);
	printf("%d %u %u of %u\n", sched_getcpu(), by_libc, by_kernel, count);
	return unused;
}

/* repeat_calls reads lines such as `write 100`, makes that many calls, and prints the size of its file. */
static void repeat_calls(void) {
	static _Alignas(PAGE) char data[PAGE];
	int fd = scratch_file();
	struct stat status;
	char what[16];
	int count;
	while (scanf("%15s %d", what, &count) == 2) {
		for (int i = 0; i < count; i++) {
			if (strcmp(what, "write") == 0) {
				data[0]++;
				assert(write(fd, data, sizeof data) == sizeof data);
			} else if (strcmp(what, "read") == 0) {
				assert(pread(fd, data, sizeof data, 0) == sizeof data);
				data[0]++;
			} else if (strcmp(what, "open") == 0) {
				char path[] = "/dev/null";
				assert(close(open(path, O_RDONLY)) == 0);
			} else if (strcmp(what, "stat") == 0) {
				assert(fstat(fd, &status) == 0);
			} else {
				assert(clock() > 0);
			}
		}
		assert(fstat(fd, &status) == 0);
		printf("%ld pages; rank 0 is process %d\n", (long)status.st_size / PAGE, getpid());
		fflush(stdout);
	}
}

static atomic_bool acted;

static void *act_elsewhere(void *what) {
	if (gettid() >> RANK_SHIFT == 0)
		return NULL;
	acted = true;
	if (strcmp(what, "repeat") == 0)
		repeat_calls();
	else
		closefrom(3);
	return NULL;
}

int main(int argc, char **argv) {
	const char *what = argc > 1 ? argv[1] : "";
	if (strcmp(what, "processor") == 0) {
		check_processor(NULL);
		on_each_rank(check_processor);
	} else if (strcmp(what, "crowd") == 0) {
		block_in_a_crowd();
	} else if (strcmp(what, "repeat") == 0 || strcmp(what, "close and fork") == 0) {
		while (!acted)
			join(start(act_elsewhere, argv[1]));
		if (strcmp(what, "close and fork") == 0) {
			closefrom(2);
			fork();
		}
	} else {
		on_each_rank(copy_buffers);
		on_each_rank(use_names);
		on_each_rank(pass_bad_pointers);
		on_each_rank(break_pipe);
		on_each_rank(take_descriptors);
		for (int i = 0; i < THREADS - 1; i++) {
			grown = false;
			keep_numbers();
		}

		/* As in a sandbox, the program can open no more files. */
		assert(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, 0}) == 0 && clock() > 0);
	}
	puts("done");
}
