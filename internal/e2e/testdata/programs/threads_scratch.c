/* Maps a file in /dev/shm with MAP_SHARED. The arguments are the file's path, and what to do with it. With a third argument, a new
 * thread does that instead of the main thread. */
#define _GNU_SOURCE
#include <assert.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <unistd.h>

enum { PAGE = 4096, SIZE = 2 * PAGE + 100 };

static const char *path;
static const char *action;

static bool asks(const char *name) {
	return strcmp(action, name) == 0;
}

/* Two ranks on one machine take threads in turn, so this runs a function on both. */
static void on_both_ranks(void *(*body)(void *), void *argument) {
	for (int i = 0; i < 2; i++) {
		pthread_t thread;
		assert(pthread_create(&thread, NULL, body, argument) == 0);
		assert(pthread_join(thread, NULL) == 0);
	}
}

static int create(void) {
	int fd = open(path, O_RDWR | O_CREAT | O_EXCL, 0600);
	assert(fd >= 0 && write(fd, "0", 1) == 1 && ftruncate(fd, SIZE) == 0);
	return fd;
}

static char *map(int fd, int type) {
	char *p = mmap(NULL, SIZE, PROT_READ | PROT_WRITE, type, fd, 0);
	assert(p != MAP_FAILED);
	return p;
}

static void *increment(void *mapping) {
	char *p = mapping;
	p[0]++;
	p[SIZE - 1]++;
	return NULL;
}

static void print_file(int fd) {
	char text[SIZE + 1];
	long size = pread(fd, text, sizeof text, 0);
	printf("%ld %c %d\n", size, text[0], text[SIZE - 1]);
}

/* Uses that work. */

static void *map_and_unmap(void *unused) {
	int fd = create();
	for (int round = 0; round < 2; round++) {
		int copy = dup(fd);
		char *p = map(fd, MAP_SHARED);
		close(fd);
		fd = copy;

		on_both_ranks(increment, p);
		assert(madvise(p, PAGE, MADV_DONTNEED) == 0);
		printf("%c\n", p[0]);
		assert(fflush(stdout) == 0); /* other descriptors work */
		assert(munmap(p + PAGE, SIZE - PAGE) == 0 && munmap(p, PAGE) == 0);

		print_file(fd);
		int second = open(path, O_RDONLY | O_NONBLOCK);
		print_file(second);
		close(second);
	}
	assert(close(fd) == 0 && unlink(path) == 0);
	return unused;
}

static void *post(void *semaphore) {
	assert(sem_post(semaphore) == 0);
	return NULL;
}

static void use_semaphore(void) {
	const char *name = strrchr(path, '/');
	sem_t *semaphore = sem_open(name, O_CREAT | O_EXCL, 0600, 5);
	assert(semaphore != SEM_FAILED && sem_unlink(name) == 0);
	on_both_ranks(post, semaphore);

	int value;
	assert(sem_getvalue(semaphore, &value) == 0 && sem_close(semaphore) == 0);
	printf("%d\n", value);
}

/* Uses that end the program. */

static void send_descriptor(int fd) {
	int sockets[2];
	assert(socketpair(AF_UNIX, SOCK_DGRAM, 0, sockets) == 0);

	_Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof fd)] = "";
	struct msghdr message = {.msg_control = control, .msg_controllen = sizeof control};
	struct cmsghdr *header = CMSG_FIRSTHDR(&message);
	header->cmsg_len = CMSG_LEN(sizeof fd);
	header->cmsg_level = SOL_SOCKET;
	header->cmsg_type = SCM_RIGHTS;
	memcpy(CMSG_DATA(header), &fd, sizeof fd);
	assert(sendmsg(sockets[0], &message, 0) == 0);
}

static void use_before_mapping(int fd) {
	if (asks("open first")) {
		open(path, O_RDONLY);
	} else if (asks("map first")) {
		map(fd, MAP_PRIVATE);
	} else if (asks("send first")) {
		send_descriptor(fd);
	}
}

static void use_while_mapped(int fd, int earlier_copy, char *p) {
	if (asks("read")) {
		print_file(fd);
	} else if (asks("write")) {
		assert(write(earlier_copy, "x", 1) == 1);
	} else if (asks("sendfile")) {
		sendfile(STDOUT_FILENO, fd, NULL, 1);
	} else if (asks("truncate")) {
		assert(ftruncate(fd, 0) == 0);
	} else if (asks("dup")) {
		fcntl(fd, F_DUPFD, 0);
	} else if (asks("map")) {
		map(fd, MAP_SHARED);
	} else if (asks("open")) {
		open(path, O_RDONLY);
	} else if (asks("try to open")) {
		open(path, O_RDONLY | O_NONBLOCK);
	} else if (asks("send")) {
		send_descriptor(fd);
	} else if (asks("protect")) {
		mprotect(p, PAGE, PROT_NONE);
	} else if (asks("sync and abort")) {
		msync(p, SIZE, MS_SYNC);
		abort();
	} else if (asks("wait")) {
		close(fd);
		close(earlier_copy);
		puts("mapped");
		fflush(stdout);
		getchar();
	}
}

/* With any other action, this only stores "1" to the file, and leaves it mapped. */
static void *use_file(void *unused) {
	(void)unused;
	int fd = create();
	int copy = dup(fd);
	assert(read(copy, &(char){0}, 1) == 1);
	use_before_mapping(fd);

	char *p = map(fd, MAP_SHARED);
	increment(p);
	use_while_mapped(fd, copy, p);
	exit(0);
}

int main(int argc, char **argv) {
	assert(argc > 2);
	path = argv[1];
	action = argv[2];
	bool in_thread = argc > 3;

	if (asks("scratch")) {
		on_both_ranks(map_and_unmap, NULL);
		map_and_unmap(NULL);
		use_semaphore();
	} else if (in_thread) {
		on_both_ranks(use_file, NULL);
	} else {
		use_file(NULL);
	}
}
