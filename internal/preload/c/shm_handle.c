/* Recognizes handles, and has mapd read, write and change their objects. */
#include "shm_handle.h"
#include "ctlsock.h"
#include "options.h"

#define MAX_TRANSFER ((size_t)1 << 20) /* as in package mapd */

int report(int result) {
	if (result < 0 && errno != ENOENT && errno != EEXIST && errno != EFAULT) {
		print_line(STDERR_FILENO, "%s", last_error());
	}
	return result;
}

/* parse_hex reads a number in lowercase hexadecimal, and returns the rest of the text. Unlike strtoull,
 * it is async-signal-safe. */
static const char *parse_hex(const char *text, uint64_t *n) {
	*n = 0;
	for (;; text++) {
		if (*text >= '0' && *text <= '9') {
			*n = (*n << 4) | (uint64_t)(*text - '0');
		} else if (*text >= 'a' && *text <= 'f') {
			*n = (*n << 4) | (uint64_t)(*text - 'a' + 10);
		} else {
			return text;
		}
	}
}

enum { LINK_SIZE = 48 };

/* link_of writes the path of a descriptor in /proc at the end of a zeroed buffer, and returns its start. It avoids snprintf,
 * which is not async-signal-safe. */
static const char *link_of(int fd, char buffer[LINK_SIZE]) {
	static const char directory[] = "/proc/thread-self/fd/";
	char *start = buffer + LINK_SIZE - 1;
	do {
		start--;
		*start = (char)('0' + fd % 10);
		fd /= 10;
	} while (fd > 0);
	return memcpy(start - strlen(directory), directory, strlen(directory));
}

/* See openHandle in package mapd for the seals, the name and O_DSYNC. */
static bool read_handle(int fd, struct handle *h) {
	static const char prefix[] = "/memfd:dmalloc-shm-";
	int seals = fcntl(fd, F_GET_SEALS) & (F_SEAL_SEAL | F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE);
	if (seals != (F_SEAL_SEAL | F_SEAL_WRITE)) {
		return false;
	}

	char buffer[LINK_SIZE] = "";
	char name[96] = "";
	long length = readlink(link_of(fd, buffer), name, sizeof name - 1);
	if (length <= 0 || strncmp(name, prefix, strlen(prefix)) != 0) {
		return false;
	}

	*h = (struct handle){.fd = fd, .read_only = fcntl(fd, F_GETFL) & O_DSYNC};
	const char *separator = parse_hex(name + strlen(prefix), &h->address);
	parse_hex(separator + 1, &h->token);
	return true;
}

bool is_handle(int fd, struct handle *h) {
	if (!options.shm) {
		return false;
	}

	int error = errno;
	bool found = read_handle(fd, h);
	errno = error;
	return found;
}

int change_file(const struct handle *h, int what, uint64_t value) {
	struct call c = {.request = {.op = CHANGE_FILE, .args = {h->address, h->token, (uint64_t)what, value, random_id()}}};
	if (ctl_call(&c) == 0) {
		return 0;
	}
	if (errno == ENOMEM) {
		errno = ENOSPC;
	}
	return -1;
}

ssize_t read_file(const struct handle *h, void *into, size_t size, off_t offset) {
	/* mapd replies with as many bytes as were requested, so ask for no more than the object has. */
	struct stat s;
	if (fstat(h->fd, &s) == 0) {
		size = s.st_size > offset ? least(size, (size_t)(s.st_size - offset)) : 0;
	}

	size_t done = 0;
	while (done < size) {
		size_t n = least(size - done, MAX_TRANSFER);
		struct call c = {
			.request = {.op = READ_FILE, .args = {h->address, h->token, (uint64_t)offset + done, n}},
			.into = (char *)into + done,
			.into_size = n,
		};
		if (ctl_call(&c) != 0) {
			return done ? (ssize_t)done : -1;
		}

		size_t valid = c.reply.args[0];
		done += valid;
		if (valid < n) {
			break;
		}
	}
	return (ssize_t)done;
}

ssize_t write_file(const struct handle *h, const void *from, size_t size, off_t offset) {
	/* One resize replaces many. If it fails, the loop writes as much as fits. */
	if (size > MAX_TRANSFER) {
		change_file(h, SET_MINIMUM_SIZE, (uint64_t)offset + size);
	}

	size_t done = 0;
	while (done < size) {
		size_t n = least(size - done, MAX_TRANSFER);
		struct call c = {
			.request.op = WRITE_FILE,
			.request.length = (uint32_t)n,
			.request.args = {h->address, h->token, (uint64_t)offset + done, random_id()},
			.data = (const char *)from + done,
		};
		if (ctl_call(&c) != 0) {
			if (errno == ENOMEM) {
				errno = ENOSPC;
			}
			return done ? (ssize_t)done : -1;
		}
		done += n;
	}
	return (ssize_t)done;
}
