/* Reads and writes shared memory through private buffers. staging.h says why. */
#undef _FORTIFY_SOURCE
#define __NO_INLINE__ 1 /* or stdio.h defines the unlocked functions */
#include "staging.h"

#include <limits.h>

#undef fread_unlocked
#undef fwrite_unlocked

FIND_ORIGINAL(preadv2)
FIND_ORIGINAL(pwritev2)
FIND_ORIGINAL(fread)
FIND_ORIGINAL(fwrite)
FIND_ORIGINAL(fread_unlocked)
FIND_ORIGINAL(fwrite_unlocked)

static bool is_in_view(const void *p, size_t size) {
	return view_find(p, size, &(struct view){0});
}

bool has_shared_part(const struct iovec *parts, int count) {
	if (count > IOV_MAX) {
		return false; /* the kernel rejects the call */
	}
	for (int i = 0; i < count; i++) {
		if (is_in_view(parts[i].iov_base, parts[i].iov_len) || is_in_view(parts + i, sizeof *parts)) {
			return true;
		}
	}
	return false;
}

/* gather copies size bytes from the parts to a buffer, and scatter copies them back. The parts have at least that many. */
static void gather(char *buffer, const struct iovec *parts, size_t size) {
	size_t done = 0;
	for (const struct iovec *part = parts; done < size; part++) {
		memcpy(buffer + done, part->iov_base, part->iov_len);
		done += part->iov_len;
	}
}

static void scatter(const char *buffer, const struct iovec *parts, size_t size) {
	size_t done = 0;
	for (const struct iovec *part = parts; done < size; part++) {
		memcpy(part->iov_base, buffer + done, least(part->iov_len, size - done));
		done += part->iov_len;
	}
}

ssize_t staged(bool writing, int fd, const struct iovec *parts, int count, off_t offset, int flags) {
	size_t size = 0;
	for (int i = 0; i < count; i++) {
		size += parts[i].iov_len;
	}

	size_t mapped = size + 1; /* a mapping cannot be empty */
	char *buffer = sys_mmap(NULL, mapped, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (buffer == MAP_FAILED) {
		return -1;
	}

	struct iovec all = {.iov_base = buffer, .iov_len = size};
	ssize_t result;
	if (writing) {
		gather(buffer, parts, size);
		result = ORIGINAL(pwritev2)(fd, &all, 1, offset, flags);
	} else {
		result = ORIGINAL(preadv2)(fd, &all, 1, offset, flags);
		if (result > 0) {
			scatter(buffer, parts, (size_t)result);
		}
	}

	raw(SYS_munmap, buffer, mapped);
	return result;
}

/* A stream passes a large buffer to the kernel directly. */
static __attribute__((noinline)) size_t staged_stream(bool writing, char *p, size_t size, size_t count, FILE *stream) {
	char buffer[4 * PAGE];
	size_t total = size * count;
	size_t done = 0;

	flockfile(stream);
	while (done < total) {
		size_t wanted = least(total - done, sizeof buffer);
		size_t n;
		if (writing) {
			memcpy(buffer, p + done, wanted);
			n = ORIGINAL(fwrite_unlocked)(buffer, 1, wanted, stream);
		} else {
			n = ORIGINAL(fread_unlocked)(buffer, 1, wanted, stream);
			memcpy(p + done, buffer, n);
		}

		done += n;
		if (n < wanted) {
			break;
		}
	}
	funlockfile(stream);
	return done / size;
}

#define STREAM(name, type, writing)                                            \
	PUBLIC size_t API(name)(type p, size_t size, size_t count, FILE *stream) { \
		if (user_faults_only && is_in_view(p, size * count)) {                 \
			return staged_stream(writing, (char *)p, size, count, stream);     \
		}                                                                      \
		return ORIGINAL(name)(p, size, count, stream);                         \
	}

STREAM(fread, void *, false)
STREAM(fread_unlocked, void *, false)
STREAM(fwrite, const void *, true)
STREAM(fwrite_unlocked, const void *, true)
