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
	for (int i = 0; i < count && count <= IOV_MAX; i++) {
		if (is_in_view(parts[i].iov_base, parts[i].iov_len) || is_in_view(parts + i, sizeof *parts)) {
			return true;
		}
	}
	return false;
}

ssize_t staged(bool writing, int fd, const struct iovec *parts, int count, off_t offset, int flags) {
	struct iovec all = {0};
	for (int i = 0; i < count; i++) {
		all.iov_len += parts[i].iov_len;
	}
	char *buffer = all.iov_base =
		sys_mmap(NULL, all.iov_len + 1, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (buffer == MAP_FAILED) {
		return -1;
	}
	for (size_t i = 0, at = 0; writing && at < all.iov_len; at += parts[i++].iov_len) {
		memcpy(buffer + at, parts[i].iov_base, parts[i].iov_len);
	}
	ssize_t result = writing ? ORIGINAL(pwritev2)(fd, &all, 1, offset, flags) : ORIGINAL(preadv2)(fd, &all, 1, offset, flags);
	for (size_t i = 0, at = 0; !writing && (ssize_t)at < result; at += parts[i++].iov_len) {
		memcpy(parts[i].iov_base, buffer + at, parts[i].iov_len < (size_t)result - at ? parts[i].iov_len : (size_t)result - at);
	}
	raw(SYS_munmap, buffer, all.iov_len + 1);
	return result;
}

/* A stream passes a large buffer to the kernel directly. */
static __attribute__((noinline)) size_t staged_stream(bool writing, char *p, size_t size, size_t count, FILE *stream) {
	char buffer[4 * PAGE];
	size_t done = 0;
	flockfile(stream);
	for (size_t wanted, n; (wanted = size * count - done) > 0; done += n) {
		wanted = wanted < sizeof buffer ? wanted : sizeof buffer;
		if (writing) {
			n = ORIGINAL(fwrite_unlocked)(memcpy(buffer, p + done, wanted), 1, wanted, stream);
		} else {
			memcpy(p + done, buffer, n = ORIGINAL(fread_unlocked)(buffer, 1, wanted, stream));
		}
		if (n < wanted) {
			done += n;
			break;
		}
	}
	funlockfile(stream);
	return done / size;
}

#define STREAM(name, type, writing)                                                                                     \
	PUBLIC size_t API(name)(type p, size_t size, size_t count, FILE *stream) {                                          \
		return user_faults_only && is_in_view(p, size * count) ? staged_stream(writing, (char *)p, size, count, stream) \
		                                                       : ORIGINAL(name)(p, size, count, stream);                \
	}

STREAM(fread, void *, false)
STREAM(fread_unlocked, void *, false)
STREAM(fwrite, const void *, true)
STREAM(fwrite_unlocked, const void *, true)
