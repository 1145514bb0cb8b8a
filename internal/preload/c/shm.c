/* With the option shm, the names of shm_open are the cluster's. A descriptor that shm_open returns can neither be read nor mapped
 * by the kernel. Its file's name says which memory it stands for, so it can be duplicated and passed on. */
#include "view.h"

#include <dlfcn.h>
#include <inttypes.h>
#include <limits.h>
#include <stdarg.h>

/* The cluster makes a memory when it gets its size. Until then only this process knows the name. views_lock guards the list. */
static struct unsized {
	struct stat file;
	int flags;
	struct unsized *next;
	char name[NAME_MAX + 1];
} *unsized;

/* told is for failures that errno alone would leave a riddle. */
static int told(int result) {
	if (result < 0 && errno != ENOENT && errno != EEXIST)
		say(STDERR_FILENO, "%s", failure());
	return result;
}

static const char *plain(const char *name) {
	name += strspn(name, "/");
	errno = strlen(name) > NAME_MAX ? ENAMETOOLONG : EINVAL;
	return *name && !strchr(name, '/') && strlen(name) <= NAME_MAX ? name : NULL;
}

static bool stands_for(int fd, struct view *v) {
	char path[40], name[96] = "";
	int error = errno;
	sprintf(path, "/proc/self/fd/%d", fd);
	bool is = readlink(path, name, sizeof name - 1) > 0 && sscanf(name, "/memfd:dmalloc-shared-%" SCNx64 "-%" SCNx64, &v->address, &v->token) == 2;
	errno = error;
	return is;
}

static int promise(const char *name, int flags) {
	struct unsized *u = __libc_calloc(1, sizeof *u);
	int fd = memfd_create("dmalloc-unsized", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	if (!u || fd < 0 || fcntl(fd, F_ADD_SEALS, F_SEAL_GROW | F_SEAL_WRITE) || fstat(fd, &u->file)) {
		__libc_free(u);
		shut(fd);
		return -1;
	}
	strcpy(u->name, name);
	u->flags = flags;
	pthread_mutex_lock(&views_lock);
	u->next = unsized;
	unsized = u;
	pthread_mutex_unlock(&views_lock);
	return fd;
}

static int wipe(int fd, size_t size) {
	void *p = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	return p == MAP_FAILED ? -1 : munmap(memset(p, 0, size), size);
}

PUBLIC int shm_open(const char *name, int flags, mode_t mode) {
	if (!options.shm)
		return ((int (*)(const char *, int, mode_t))dlsym(RTLD_NEXT, "shm_open"))(name, flags, mode);
	if (!(name = plain(name)))
		return -1;
	struct view v = {0};
	int fd = told(view_open(&v, name, 0, HANDLE | POSIX));
	if (fd < 0)
		return errno == ENOENT && flags & O_CREAT ? promise(name, flags & O_EXCL ? CREATE | ONLY : CREATE) : -1;
	errno = EEXIST;
	if ((flags & O_CREAT && flags & O_EXCL) || (flags & O_TRUNC && wipe(fd, v.size))) {
		shut(fd);
		return -1;
	}
	return fd;
}

PUBLIC int shm_unlink(const char *name) {
	if (!options.shm)
		return ((int (*)(const char *))dlsym(RTLD_NEXT, "shm_unlink"))(name);
	if (!(name = plain(name)))
		return -1;
	bool promised = false;
	pthread_mutex_lock(&views_lock);
	for (struct unsized *u = unsized; u; u = u->next)
		if (strcmp(u->name, name) == 0) {
			*u->name = 0;
			u->flags = NAMELESS;
			promised = true;
		}
	pthread_mutex_unlock(&views_lock);
	return told(view_unlink(name, POSIX)) == 0 || (promised && errno == ENOENT) ? 0 : -1;
}

/* give_size is ftruncate for the descriptors of shm_open. 1 means that fd is none of them. */
static int give_size(int fd, off_t size, bool at_least) {
	struct stat s;
	struct view v = {0};
	if (!options.shm || fstat(fd, &s) || s.st_nlink > 0)
		return 1;
	if (stands_for(fd, &v)) {
		if (size == s.st_size || (size > 0 && size < s.st_size && (at_least || s.st_size == PAGE)))
			return 0;
		return told(fail(EINVAL, "cannot resize a cluster shared memory of %jd bytes; unlink it and create a new one", (intmax_t)s.st_size));
	}
	pthread_mutex_lock(&views_lock);
	struct unsized **at = &unsized, *u;
	while (*at && (size <= 0 || (*at)->file.st_ino != s.st_ino || (*at)->file.st_dev != s.st_dev))
		at = &(*at)->next;
	int result = (u = *at) ? told(view_open(&v, u->name, (size_t)size, u->flags | HANDLE | POSIX)) : 1;
	if (u && result >= 0) {
		dup3(result, fd, fcntl(fd, F_GETFD) & FD_CLOEXEC ? O_CLOEXEC : 0);
		shut(result);
		*at = u->next;
		__libc_free(u);
		result = 0;
	}
	pthread_mutex_unlock(&views_lock);
	return result;
}

PUBLIC int ftruncate(int fd, off_t size) {
	int result = give_size(fd, size, false);
	return result == 1 ? (int)syscall(SYS_ftruncate, fd, size) : result;
}

PUBLIC int posix_fallocate(int fd, off_t offset, off_t size) {
	int result = give_size(fd, (off_t)((uint64_t)offset + (uint64_t)size), true);
	return result == 1 ? ((int (*)(int, off_t, off_t))dlsym(RTLD_NEXT, "posix_fallocate"))(fd, offset, size) : result ? errno : 0;
}

/* cover forgets what views have of addresses that the program has unmapped, or mapped anew. */
static void cover(char *at, size_t size) {
	char *end = at + ROUND(size, PAGE);
	for (struct view *v = views, *next; v; v = next) {
		next = v->next;
		char *behind = v->start + v->length;
		if (at <= v->start && end >= behind) {
			view_drop(v);
		} else if (at <= v->start && end > v->start) {
			v->offset += (size_t)(end - v->start);
			v->length = (size_t)(behind - end);
			v->start = end;
		} else if (at > v->start && at < behind && end >= behind) {
			v->length = (size_t)(at - v->start);
		}
	}
}

/* splits says whether addresses lie in the middle of a view. A child would get the view back in their place, so that is refused. */
static bool splits(char *at, size_t size) {
	struct view *v = view_at(at, size);
	return v && at > v->start && at + ROUND(size, PAGE) < v->start + v->length &&
	       told(fail(EINVAL, "cannot unmap the middle of the shared memory at %p; unmap all of it, or one end", (void *)v->start));
}

PUBLIC void *mmap(void *at, size_t size, int prot, int flags, int fd, off_t offset) {
	struct view v = {.start = at, .offset = (size_t)offset, .length = ROUND(size, PAGE), .prot = prot};
	bool ours = options.shm && flags & MAP_SHARED && !(flags & MAP_ANONYMOUS) && stands_for(fd, &v);
	if (!ours && !(views && flags & MAP_FIXED))
		return sys_mmap(at, size, prot, flags, fd, offset);
	if (ours && (fd = told(view_open(&v, "", 0, 0))) < 0)
		return MAP_FAILED;
	void *start = MAP_FAILED;
	pthread_mutex_lock(&views_lock);
	if (!(flags & MAP_FIXED && splits(at, size))) {
		if (flags & MAP_FIXED)
			cover(at, size);
		if (!ours)
			start = sys_mmap(at, size, prot, flags, fd, offset);
		else if (told(view_map(&v, fd, flags & (MAP_FIXED | MAP_FIXED_NOREPLACE))) == 0)
			start = v.start;
	}
	pthread_mutex_unlock(&views_lock);
	if (ours)
		shut(fd);
	return start;
}

PUBLIC int munmap(void *at, size_t size) {
	if (!views)
		return sys_munmap(at, size);
	pthread_mutex_lock(&views_lock);
	int result = splits(at, size) ? -1 : sys_munmap(at, size);
	if (result == 0)
		cover(at, size);
	pthread_mutex_unlock(&views_lock);
	return result;
}

/* A view that has moved would no longer be watched. */
PUBLIC void *mremap(void *at, size_t size, size_t new_size, int flags, ...) {
	va_list args;
	va_start(args, flags);
	void *to = flags & (MREMAP_FIXED | MREMAP_DONTUNMAP) ? va_arg(args, void *) : NULL;
	va_end(args);
	pthread_mutex_lock(&views_lock);
	bool ours = view_at(at, size);
	pthread_mutex_unlock(&views_lock);
	if (!ours)
		return (void *)syscall(SYS_mremap, at, size, new_size, (long)flags, to);
	told(fail(EINVAL, "cannot move or resize the shared memory at %p; map it again", at));
	return MAP_FAILED;
}

PUBLIC int ftruncate64(int fd, off64_t size) { return ftruncate(fd, size); }
PUBLIC int posix_fallocate64(int fd, off64_t offset, off64_t size) { return posix_fallocate(fd, offset, size); }
PUBLIC void *mmap64(void *at, size_t size, int prot, int flags, int fd, off64_t offset) { return mmap(at, size, prot, flags, fd, offset); }
