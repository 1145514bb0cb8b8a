/* Error messages, random IDs, and the placement of descriptors. */
#include "base.h"

#include <stdarg.h>
#include <sys/random.h>
#include <sys/resource.h>

__thread volatile int locks_held;
__thread char error_text[448];

int fail(int error, const char *format, ...) {
	char text[sizeof error_text]; /* an argument may be the last failure */
	va_list args;
	va_start(args, format);
	vsnprintf(text, sizeof text, format, args);
	va_end(args);

	strcpy(error_text, text);
	errno = error;
	return -1;
}

const char *last_error(void) {
	return error_text;
}

void print_line(int fd, const char *format, ...) {
	int error = errno;

	char line[768] = "dmalloc: ";
	size_t prefix_length = sizeof "dmalloc: " - 1;
	va_list args;
	va_start(args, format);
	vsnprintf(line + prefix_length, sizeof line - prefix_length - 1, format, args); /* leaves space for the newline */
	va_end(args);
	strcat(line, "\n");

	syscall(SYS_write, fd, line, strlen(line));
	errno = error;
}

void close_fd(int fd) {
	int error = errno;
	syscall(SYS_close, fd);
	errno = error;
}

uint64_t random_id(void) {
	uint64_t id = 0;
	long received = raw(SYS_getrandom, &id, sizeof id, GRND_NONBLOCK);

	/* Early in a boot, or in a sandbox, the thread's ID and the time have to do. */
	struct timespec now;
	if (received != sizeof id && clock_gettime(CLOCK_REALTIME, &now) == 0) {
		uint64_t thread = (uint64_t)syscall(SYS_gettid);
		id = (thread << 42) ^ ((uint64_t)now.tv_sec << 30) ^ (uint64_t)now.tv_nsec;
	}
	return id | 1;
}

int move_fd_high(int fd) {
	int moved = fcntl(fd, F_DUPFD_CLOEXEC, HIGH);

	/* If the limit on descriptors is lower than that, use the top quarter of those that it allows. */
	struct rlimit most;
	if (moved < 0 && errno == EINVAL && getrlimit(RLIMIT_NOFILE, &most) == 0) {
		moved = fcntl(fd, F_DUPFD_CLOEXEC, (int)(most.rlim_cur - most.rlim_cur / 4));
	}

	if (moved < 0) {
		return fd;
	}
	close_fd(fd);
	return moved;
}
