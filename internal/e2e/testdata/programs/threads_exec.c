/* Prints the errors of calls of exec that cannot succeed. The output must be the same with and without --threads. */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static void *try_all(void *unused) {
	char *arguments[] = {"program", NULL};
	const char *paths[] = {"/missing/program", "", "/etc/passwd", "/etc/passwd/program", "/etc", (char *)8};
	for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
		execv(paths[i], arguments);
		puts(strerror(errno));
	}

	execvp("a-missing-program", arguments);
	puts(strerror(errno));
	execveat(open("/etc", O_PATH), "missing", arguments, environ, 0);
	puts(strerror(errno));

	/* Unlike glibc's wrappers, this passes a negative descriptor in all 64 bits. */
	printf("%ld\n", syscall(SYS_faccessat, (long)AT_FDCWD, "/bin/sh", X_OK));
	return unused;
}

int main(void) {
	try_all(NULL);

	pthread_t on_rank_1;
	assert(pthread_create(&on_rank_1, NULL, try_all, NULL) == 0);
	assert(pthread_join(on_rank_1, NULL) == 0);
}
