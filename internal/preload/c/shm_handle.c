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

static const char *parse_hex(const char *text, uint64_t *n) {
	for (*n = 0; (*text >= '0' && *text <= '9') || (*text >= 'a' && *text <= 'f'); text++) {
		*n = *n << 4 | (uint64_t)(*text <= '9' ? *text - '0' : *text - 'a' + 10);
	}
	return text;
}

/* See openHandle in package mapd for the seals, the name and O_DSYNC. */
bool is_handle(int fd, struct handle *h) {
	static const char prefix[] = "/memfd:dmalloc-shm-", directory[] = "/proc/thread-self/fd/";
	if (!options.shm) {
		return false;
	}
	int error = errno;
	char name[96] = "", room[48] = "", *path = room + sizeof room - 1;
	bool is =
		(fcntl(fd, F_GET_SEALS) & (F_SEAL_SEAL | F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE)) == (F_SEAL_SEAL | F_SEAL_WRITE);
	if (is) {
		for (int rest = fd; rest > 0 || !*path; rest /= 10) {
			*--path = (char)('0' + rest % 10);
		}
		path = memcpy(path - strlen(directory), directory, strlen(directory));
		is = readlink(path, name, sizeof name - 1) > 0 && strncmp(name, prefix, strlen(prefix)) == 0;
	}
	if (is) {
		*h = (struct handle){.fd = fd, .read_only = fcntl(fd, F_GETFL) & O_DSYNC};
		parse_hex(parse_hex(name + strlen(prefix), &h->address) + 1, &h->token);
	}
	errno = error;
	return is;
}

int change_file(const struct handle *h, int what, uint64_t value) {
	if (ctl_call(&(struct call){.request = {CHANGE_FILE, 0, {h->address, h->token, (uint64_t)what, value, random_id()}}}) == 0) {
		return 0;
	}
	if (errno == ENOMEM) {
		errno = ENOSPC;
	}
	return -1;
}

ssize_t read_file(const struct handle *h, void *into, size_t size, off_t offset) {
	struct stat s;
	size_t done = 0;
	if (fstat(h->fd, &s) == 0) { /* mapd replies with as many bytes as were requested */
		size = s.st_size > offset ? least(size, (size_t)(s.st_size - offset)) : 0;
	}
	while (done < size) {
		size_t n = least(size - done, MAX_TRANSFER);
		struct call c = {.request = {READ_FILE, 0, {h->address, h->token, (uint64_t)offset + done, n}},
		                 .into = (char *)into + done,
		                 .into_size = n};
		if (ctl_call(&c)) {
			return done ? (ssize_t)done : -1;
		}
		done += c.reply.args[0];
		if (c.reply.args[0] < n) {
			break;
		}
	}
	return (ssize_t)done;
}

ssize_t write_file(const struct handle *h, const void *from, size_t size, off_t offset) {
	size_t done = 0;
	if (size > MAX_TRANSFER) { /* one resize instead of many; if it fails, the loop writes as much as fits */
		change_file(h, SET_MINIMUM_SIZE, (uint64_t)offset + size);
	}
	for (size_t n; (n = least(size - done, MAX_TRANSFER)) > 0; done += n) {
		struct call c = {.request = {WRITE_FILE, (uint32_t)n, {h->address, h->token, (uint64_t)offset + done, random_id()}},
		                 .data = (const char *)from + done};
		if (ctl_call(&c)) {
			errno = errno == ENOMEM ? ENOSPC : errno;
			return done ? (ssize_t)done : -1;
		}
	}
	return (ssize_t)done;
}
