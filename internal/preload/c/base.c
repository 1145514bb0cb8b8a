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
	va_list args;
	va_start(args, format);
	vsnprintf(line + 9, sizeof line - 10, format, args);
	va_end(args);
	syscall(SYS_write, fd, line, strlen(strcat(line, "\n")));
	errno = error;
}

void close_fd(int fd) {
	int error = errno;
	syscall(SYS_close, fd);
	errno = error;
}

uint64_t random_id(void) {
	struct timespec now;
	uint64_t id = 0;
	if (raw(SYS_getrandom, &id, sizeof id, GRND_NONBLOCK) != sizeof id && clock_gettime(CLOCK_REALTIME, &now) == 0) {
		id = (uint64_t)syscall(SYS_gettid) << 42 ^ (uint64_t)now.tv_sec << 30 ^ (uint64_t)now.tv_nsec;
	}
	return id | 1;
}

int move_fd_high(int fd) {
	struct rlimit most;
	int moved = fcntl(fd, F_DUPFD_CLOEXEC, HIGH);
	if (moved < 0 && errno == EINVAL && getrlimit(RLIMIT_NOFILE, &most) == 0) {
		moved = fcntl(fd, F_DUPFD_CLOEXEC, (int)(most.rlim_cur - most.rlim_cur / 4));
	}
	if (moved < 0) {
		return fd;
	}
	close_fd(fd);
	return moved;
}
