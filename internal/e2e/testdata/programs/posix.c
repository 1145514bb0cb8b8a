/* Checks POSIX shared memory within one machine. It prints each failed check, and then "done". The kernel's own shared memory passes too. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#define CHECK(condition) ((condition) ? 0 : printf("line %d: %s (errno %d)\n", __LINE__, #condition, errno))
#define FAILS(call, error) CHECK((long)(call) == -1 && errno == error)
#define RW (PROT_READ | PROT_WRITE)

enum { PAGE = 4096, NOBODY = 65534 };

static char name[32];
static sigjmp_buf touch;

static void caught(int signal) { siglongjmp(touch, signal); }

/* load returns a byte, or the negated number of the signal that reading it raises. */
static int load(const volatile char *p) {
	int signal = sigsetjmp(touch, 1);
	return signal ? -signal : *p;
}

static struct stat status(int fd) {
	struct stat s = {.st_size = -1};
	fstat(fd, &s);
	return s;
}

static int create(mode_t mode) {
	shm_unlink(name);
	int fd = shm_open(name, O_RDWR | O_CREAT | O_EXCL, mode);
	CHECK(fd >= 0);
	return fd;
}

static void names(void) {
	int lowest = dup(0);
	close(lowest);
	umask(027);
	int fd = create(0666);
	struct stat s = status(fd);
	CHECK(fd == lowest && fcntl(fd, F_GETFD) == FD_CLOEXEC);
	CHECK(s.st_size == 0 && s.st_mode == (S_IFREG | 0640) && s.st_uid == geteuid() && s.st_gid == getegid());
	FAILS(shm_open(name, O_RDWR | O_CREAT | O_EXCL, 0600), EEXIST);
	CHECK(status(shm_open(name, O_RDWR | O_CREAT, 0600)).st_ino == s.st_ino);
	CHECK(shm_unlink(name) == 0);
	FAILS(shm_unlink(name), ENOENT);
	FAILS(shm_open(name, O_RDWR, 0), ENOENT);
	CHECK(ftruncate(fd, 10) == 0 && status(create(0600)).st_size == 0 && status(fd).st_size == 10);
}

static void sizes(void) {
	int fd = create(0600), copy = dup(fd), other = shm_open(name, O_RDONLY, 0);
	char *p = mmap(NULL, 3 * PAGE, RW, MAP_SHARED, fd, 0);
	CHECK(load(p) == -SIGBUS);
	CHECK(ftruncate(fd, 100) == 0 && status(copy).st_size == 100 && status(other).st_size == 100);
	memset(p, 1, 100);
	CHECK(load(p + PAGE) == -SIGBUS);
	CHECK(posix_fallocate(fd, PAGE, 2 * PAGE) == 0 && fallocate(fd, 0, 0, 1) == 0 && status(fd).st_size == 3 * PAGE);
	CHECK(load(p + 99) == 1 && load(p + 100) == 0 && load(p + 2 * PAGE) == 0);
	p[2 * PAGE] = 2;
	CHECK(ftruncate(fd, 50) == 0 && load(p + 2 * PAGE) == -SIGBUS);
	CHECK(ftruncate(fd, 4 * PAGE) == 0 && load(p + 49) == 1 && load(p + 50) == 0 && load(p + 2 * PAGE) == 0);
	p = mremap(p, 3 * PAGE, 4 * PAGE, MREMAP_MAYMOVE);
	CHECK(load(p) == 1 && load(p + 3 * PAGE) == 0);
	FAILS(ftruncate(fd, -1), EINVAL);
	CHECK(status(shm_open(name, O_RDWR | O_TRUNC, 0)).st_size == 0 && load(p) == -SIGBUS);
	CHECK(ftruncate(fd, 1) == 0 && load(p) == 0);
}

static void transfers(void) {
	int fd = create(0600), copy = dup(fd);
	char b[16] = "";
	CHECK(read(fd, b, 1) == 0);
	CHECK(write(fd, "abc", 3) == 3 && writev(copy, (struct iovec[]){{"de", 2}, {"f", 1}}, 2) == 3 && lseek(fd, 0, SEEK_CUR) == 6);
	CHECK(lseek(fd, -5, SEEK_END) == 1 && readv(fd, (struct iovec[]){{b, 2}, {b + 2, 9}}, 2) == 5 && strcmp(b, "bcdef") == 0);
	CHECK(lseek(fd, 0, SEEK_CUR) == 6 && lseek(fd, 2, SEEK_DATA) == 2 && lseek(fd, 2, SEEK_HOLE) == 6);
	CHECK(pwritev(fd, &(struct iovec){"xy", 2}, 1, PAGE - 1) == 2 && status(fd).st_size == PAGE + 1);
	char *p = mmap(NULL, PAGE + 1, RW, MAP_SHARED, fd, 0);
	CHECK(p[0] == 'a' && p[6] == 0 && p[PAGE] == 'y');
	p[1] = 'B';
	CHECK(pread(fd, b, 2, 0) == 2 && memcmp(b, "aB", 2) == 0 && preadv(fd, &(struct iovec){b, 9}, 1, PAGE) == 1 && *b == 'y');
	CHECK(pwrite(fd, p, 2, 2) == 2 && memcmp(p, "aBaB", 4) == 0);

	FILE *f = fdopen(shm_open(name, O_RDWR, 0), "a+");
	CHECK(fputs("end", f) >= 0 && fseek(f, PAGE, SEEK_SET) == 0 && fgets(b, sizeof b, f) && strcmp(b, "yend") == 0);
	CHECK(status(fileno(f)).st_size == PAGE + 4 && fclose(f) == 0);

	size_t size = (5 << 20) + 3; /* needs several requests, and changes the size of the mapping's units */
	char *out = malloc(size), *in = malloc(size);
	for (size_t i = 0; i < size; i++)
		out[i] = (char)(i % 251);
	CHECK(pwrite(fd, out, size, 7) == (ssize_t)size && pread(fd, in, size, 7) == (ssize_t)size && memcmp(in, out, size) == 0 && p[1] == 'B');
}

static void protection(void) {
	int fd = create(0600), reader = shm_open(name, O_RDONLY, 0), exit_status;
	char b;
	CHECK(pwrite(fd, "s", 1, PAGE) == 1);
	FAILS(write(reader, "x", 1), EBADF);
	FAILS(ftruncate(reader, 0), EINVAL);
	FAILS(mmap(NULL, PAGE, RW, MAP_SHARED, reader, 0), EACCES);
	FAILS(mmap(NULL, PAGE, PROT_READ, MAP_SHARED, reader, 1), EINVAL);
	char *shared = mmap(NULL, PAGE, PROT_READ, MAP_SHARED, reader, PAGE), *own = mmap(NULL, 2 * PAGE, RW, MAP_PRIVATE, reader, PAGE);
	FAILS(mprotect(shared, PAGE, RW), EACCES);
	CHECK(own[0]++ == 's' && shared[0] == 's' && load(own + PAGE) == -SIGBUS);
	if (fork() == 0)
		_exit(mprotect(shared, PAGE, RW) == 0 || shared[0] != 's' || own[0] != 't' || pread(reader, &b, 1, PAGE) != 1);
	CHECK(wait(&exit_status) > 0 && exit_status == 0);
	CHECK(mmap(shared, PAGE, PROT_READ, MAP_SHARED | MAP_FIXED, fd, 0) == shared && mprotect(shared, PAGE, RW) == 0);
}

/* in_child returns the wait status of a child that reads a byte, and then stores one. */
static int in_child(volatile char *p, bool store) {
	int exit_status;
	if (fork() == 0) {
		prctl(PR_SET_DUMPABLE, 0);
		if (*p == 'r' && store)
			*p = 'w';
		_exit(0);
	}
	return wait(&exit_status) > 0 ? exit_status : -1;
}

/* A child and mremap get the current state of each part of a mapping. */
static void inheritance(void) {
	int fd = create(0600);
	CHECK(ftruncate(fd, 6 * PAGE) == 0);
	char *p = mmap(NULL, 6 * PAGE, PROT_NONE, MAP_SHARED, fd, 0);
	CHECK(mprotect(p, 6 * PAGE, RW) == 0);
	memset(p, 'r', 6 * PAGE);
	CHECK(mprotect(p + PAGE, PAGE, PROT_READ) == 0 && munmap(p + 2 * PAGE, PAGE) == 0 && madvise(p + 3 * PAGE, 2 * PAGE, MADV_DONTFORK) == 0 && madvise(p + 4 * PAGE, PAGE, MADV_DOFORK) == 0);
	CHECK(in_child(p, true) == 0 && p[0] == 'w' && in_child(p + PAGE, false) == 0 && in_child(p + PAGE, true) == SIGSEGV);
	CHECK(in_child(p + 2 * PAGE, false) == SIGSEGV && in_child(p + 3 * PAGE, false) == SIGSEGV && in_child(p + 4 * PAGE, true) == 0 && p[4 * PAGE] == 'w');
	CHECK(mmap(p + 2 * PAGE, PAGE, RW, MAP_SHARED | MAP_FIXED, fd, 0) == p + 2 * PAGE && p[2 * PAGE] == 'w' && p[5 * PAGE] == 'r');
	char *moved = mremap(p + PAGE, PAGE, 2 * PAGE, MREMAP_MAYMOVE);
	CHECK(moved[PAGE] == 'r' && in_child(moved, true) == SIGSEGV && munmap(moved, 2 * PAGE) == 0);

	/* The memory outlives a parent that lets go of it at once. */
	int exit_status;
	CHECK(shm_unlink(name) == 0 && close(fd) == 0);
	if (fork() == 0)
		usleep(200000), _exit(p[5 * PAGE] != 'r');
	CHECK(munmap(p, 6 * PAGE) == 0 && wait(&exit_status) > 0 && exit_status == 0);
}

/* crowd keeps 100 descriptors in flight for a moment, as a busy mapd or any other process of this user may. */
static void crowd(void) {
	union {
		struct cmsghdr head;
		char space[CMSG_SPACE(100 * sizeof(int))];
	} rights = {.space = {0}}; /* copies of standard input */
	rights.head = (struct cmsghdr){.cmsg_len = CMSG_LEN(100 * sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
	struct msghdr m = {.msg_iov = &(struct iovec){"x", 1}, .msg_iovlen = 1, .msg_control = &rights, .msg_controllen = sizeof rights};
	int pair[2];
	CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, pair) == 0 && sendmsg(pair[0], &m, 0) == 1);
	if (fork() == 0)
		usleep(300000), _exit(0);
	CHECK(close(pair[0]) == 0 && close(pair[1]) == 0);
}

/* A mapping needs no descriptor, and the space of an unlinked object is free for the next one. */
static void resources(void) {
	struct rlimit before;
	int fd = create(0600), n = 0;
	crowd();
	CHECK(pwrite(fd, "m", 1, 0) == 1 && getrlimit(RLIMIT_NOFILE, &before) == 0 && setrlimit(RLIMIT_NOFILE, &(struct rlimit){64, before.rlim_max}) == 0);
	for (char *p; n < 2000 && (p = mmap(NULL, PAGE, PROT_READ, MAP_SHARED, fd, 0)) != MAP_FAILED && *p == 'm';)
		n++;
	CHECK(n == 2000 && setrlimit(RLIMIT_NOFILE, &before) == 0 && wait(NULL) > 0);
	for (int i = 0; i < 12; i++)
		CHECK(posix_fallocate(fd = create(0600), 0, 200 << 20) == 0 && pwrite(fd, "x", 1, 0) == 1 && close(fd) == 0);
}

static void permissions(void) {
	int fd = create(0400), root = geteuid() == 0;
	CHECK(ftruncate(fd, 1) == 0 && fchmod(fd, 0444) == 0);
	CHECK(!root || seteuid(NOBODY) == 0);
	FAILS(shm_open(name, O_RDWR, 0), EACCES);
	FAILS(shm_open(name, O_RDONLY | O_TRUNC, 0), EACCES);
	CHECK(status(shm_open(name, O_RDONLY, 0)).st_size == 1);
	if (root) {
		FAILS(shm_unlink(name), EACCES);
		CHECK(seteuid(0) == 0 && fchown(fd, NOBODY, -1) == 0 && seteuid(NOBODY) == 0);
	}
	CHECK(shm_unlink(name) == 0);
}

/* These work only on the kernel's shared memory. On the cluster's they must fail, and not hang. */
static void unsupported(const char *what) {
	int fd = create(0600);
	CHECK(ftruncate(fd, PAGE) == 0);
	char *p = mmap(NULL, PAGE, RW, MAP_SHARED, fd, 0);
	*p = 7;
	if (strcmp(what, "MADV_REMOVE") == 0)
		FAILS(madvise(p, PAGE, MADV_REMOVE), EOPNOTSUPP);
	else
		FAILS(strcmp(what, "lockf") == 0 ? lockf(fd, F_LOCK, 0) : fcntl(fd, F_SETLKW, &(struct flock){.l_type = F_WRLCK}), ENOLCK);
	CHECK(load(p) == 7 && shm_unlink(name) == 0);
}

int main(int count, char **words) {
	setlinebuf(stdout);
	signal(SIGBUS, caught);
	sprintf(name, "/dmalloc-test-%d", getpid());
	if (count > 1)
		return unsupported(words[1]), puts("done") < 0;
	names();
	sizes();
	transfers();
	protection();
	inheritance();
	permissions();
	resources();
	shm_unlink(name);
	puts("done");
}
