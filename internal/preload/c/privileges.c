/* Linux keeps credentials and namespaces for each thread, and libc changes only the threads that it knows. The evictor is
 * therefore replaced by a new thread, which inherits them from the caller. */
#include "pager.h"

#include <grp.h>
#include <sched.h>

/* replace_evictor takes the result of a call that changes credentials, and returns it. */
static int replace_evictor(int result) {
	sigset_t signals;
	if (result == 0 && pager_suspend(&signals)) {
		pager_resume(&signals);
	}
	return result;
}

#define CREDENTIALS(name, parameters, arguments)          \
	FIND_ORIGINAL(name)                                   \
	PUBLIC int name parameters {                          \
		return replace_evictor(ORIGINAL(name) arguments); \
	}

CREDENTIALS(setuid, (uid_t id), (id))
CREDENTIALS(setgid, (gid_t id), (id))
CREDENTIALS(seteuid, (uid_t id), (id))
CREDENTIALS(setegid, (gid_t id), (id))
CREDENTIALS(setreuid, (uid_t real, uid_t effective), (real, effective))
CREDENTIALS(setregid, (gid_t real, gid_t effective), (real, effective))
CREDENTIALS(setresuid, (uid_t real, uid_t effective, uid_t saved), (real, effective, saved))
CREDENTIALS(setresgid, (gid_t real, gid_t effective, gid_t saved), (real, effective, saved))
CREDENTIALS(setgroups, (size_t n, const gid_t *groups), (n, groups))
CREDENTIALS(initgroups, (const char *user, gid_t group), (user, group))

PUBLIC int capset(void *header, const void *data) {
	return replace_evictor((int)syscall(SYS_capset, header, data));
}

/* single_threaded repeats a system call without the evictor, if the kernel may have refused it because the program has several
 * threads. */
static int single_threaded(long number, int a, int b) {
	int result = (int)syscall(number, a, b);
	bool maybe_for_threads = result < 0 && (errno == EINVAL || errno == EUSERS);

	sigset_t signals;
	if (maybe_for_threads && pager_suspend(&signals)) {
		result = (int)syscall(number, a, b);
		pager_resume(&signals);
	}
	return result;
}

PUBLIC int unshare(int flags) {
	return single_threaded(SYS_unshare, flags, 0);
}

PUBLIC int setns(int fd, int type) {
	return single_threaded(SYS_setns, fd, type);
}
