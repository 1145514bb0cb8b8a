/* Prints what each rank's threads learn about the process: from /proc/self or, with the argument `terminal`, from /dev/tty. */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static char text[1 << 20];

static size_t read_file(const char *path) {
	FILE *file = fopen(path, "r");
	assert(file);
	size_t size = fread(text, 1, sizeof text, file);
	fclose(file);
	return size;
}

static void *read_proc(void *last_argument) {
	fwrite(text, 1, read_file("/proc/self/cmdline"), stdout);
	++*(char *)last_argument; /* the next thread must see this */

	/* dmalloc adds variables, so the file is compared with the program's own environment. The loader splits one in place. */
	size_t size = read_file("/proc/self/environ");
	for (char **variable = environ; *variable; variable++) {
		bool is_split = strstr(*variable, "GLIBC_TUNABLES=");
		assert(is_split || memmem(text, size, *variable, strlen(*variable) + 1));
	}

	long length = readlink("/proc/self/exe", text, sizeof text);
	printf("\n%.*s\n", (int)length, text);
	printf("%zu\n", read_file("/proc/self/exe"));
	return NULL;
}

static void *use_terminal(void *unused) {
	int fd = open("/dev/tty", O_RDWR);
	if (fd < 0) {
		printf("%s\n", strerror(errno));
		return unused;
	}

	assert(write(fd, "continue?", 9) == 9);
	long length = read(fd, text, sizeof text);
	printf("%d %.*s", isatty(fd), (int)length, text);
	close(fd);
	return unused;
}

int main(int argc, char **argv) {
	assert(argc > 1);
	void *(*body)(void *) = strcmp(argv[1], "terminal") == 0 ? use_terminal : read_proc;

	/* Two ranks on one machine take threads in turn. */
	for (int i = 0; i < 2; i++) {
		pthread_t thread;
		assert(pthread_create(&thread, NULL, body, argv[argc - 1]) == 0);
		assert(pthread_join(thread, NULL) == 0);
	}
}
