/* Each handler here checks or changes the arguments of a call. It then refuses the call, or passes it to a kernel. */
#include "process.h"
#include "buffers.h"
#include "home.h"
#include "main_stack.h"
#include "procfs.h"
#include "scratch.h"
#include "terminal.h"

#include <asm/prctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/time.h>

enum { SET_VMA = 0x53564d41 }; /* PR_SET_VMA, which older headers lack */

/* on_open is for open and openat. It drops O_DIRECT, which only bypasses a cache, because a device must not access pages that
 * another rank can take away. */
long on_open(struct trap *t) {
	int directory = t->number == SYS_openat ? (int)t->args[0] : AT_FDCWD;
	long *args = t->number == SYS_openat ? &t->args[1] : t->args; /* without the directory */
	const char *path = (char *)args[0];
	long *flags = &args[1];

	static const char own_thread[] = "/proc/thread-self";
	if (rank != 0 && path_size(path) > 0 && strncmp(path, own_thread, sizeof own_thread - 1) == 0) {
		refuse("it opens %.100s, which exists only for the threads of rank 0", path);
	}

	*flags &= ~O_DIRECT;
	long result = on_home(t);

	if (result >= 0) {
		note_opened_file(path, *flags, (int)result);
		update_arguments(path, (int)result);
	} else if (result == -EWOULDBLOCK) {
		check_busy_file(directory, path);
	} else if (result == -ENXIO) {
		return open_terminal(directory, path, *flags);
	}
	return result;
}

long on_fcntl(struct trap *t) {
	int command = (int)t->args[1];
	long *flags = &t->args[2];

	if (command == F_SETFL) {
		*flags &= ~O_DIRECT;
	}
	return on_home(t);
}

/* on_limit is for setrlimit and prlimit64. Two limits would mean something else on rank 0, which counts only its own processor
 * time, and whose addresses include the whole heap. */
long on_limit(struct trap *t) {
	const long *args = t->number == SYS_prlimit64 ? &t->args[1] : t->args; /* without the process ID */
	int resource = (int)args[0];
	const struct rlimit *limit = (struct rlimit *)args[1];

	bool finite = limit && limit->rlim_cur != RLIM_INFINITY;
	if (finite && (resource == RLIMIT_CPU || resource == RLIMIT_AS)) {
		refuse("it sets the resource limit %s", resource == RLIMIT_CPU ? "RLIMIT_CPU" : "RLIMIT_AS");
	}

	long result = on_home(t);
	if (result == 0 && limit && resource == RLIMIT_STACK) {
		main_stack_follow_limit();
	}
	return result;
}

long on_setitimer(struct trap *t) {
	int which = (int)t->args[0];
	const struct itimerval *timer = (struct itimerval *)t->args[1];

	if (which != ITIMER_REAL && timer && timerisset(&timer->it_value)) {
		refuse("it sets a timer on processor time (ITIMER_VIRTUAL or ITIMER_PROF), as a build with -pg does");
	}
	return on_home(t);
}

/* check_executable returns 0 if exec would find a file that it may run, or the error that the kernel would return. */
static long check_executable(int directory, const char *path, int flags) {
	struct stat file;
	long error = HOME(SYS_newfstatat, directory, (long)path, (long)&file, flags);
	if (error) {
		return error;
	}
	if (!S_ISREG(file.st_mode)) {
		return S_ISLNK(file.st_mode) ? -ELOOP : -EACCES;
	}

	bool is_descriptor = *path == 0; /* as in fexecve */
	return is_descriptor ? 0 : HOME(SYS_faccessat, directory, (long)path, X_OK);
}

/* on_exec is for execve and execveat. A call that would fail anyway is not refused, because execvp tries each entry of PATH. */
long on_exec(struct trap *t) {
	bool has_directory = t->number == SYS_execveat;
	int directory = has_directory ? (int)t->args[0] : AT_FDCWD;
	const char *path = (char *)(has_directory ? t->args[1] : t->args[0]);
	int flags = has_directory ? (int)t->args[4] : 0;

	long error = check_executable(directory, path, flags);
	if (error) {
		return error;
	}

	const char *script = script_name();
	if (script) {
		refuse(
			"%.120s is a script, which runs %.120s with exec; if it is a wrapper, give dmalloc run the program that it finally "
			"starts (for pyenv, see `pyenv which`); otherwise give it the interpreter's path, followed by the script",
			script, path);
	}
	refuse("it runs %.200s with exec; give that program to dmalloc run directly, "
	       "and set its environment variables before `dmalloc`",
	       path);
}

long on_prctl(struct trap *t) {
	long option = t->args[0];

	switch (option) {
	case PR_SET_NAME:
	case PR_GET_NAME:
	case PR_SET_TIMERSLACK:
	case PR_GET_TIMERSLACK:
		return run_here(t); /* they concern the calling thread */
	case PR_CAPBSET_READ:
	case PR_GET_DUMPABLE:
		return on_home(t);
	case SET_VMA:
		return -EINVAL; /* as in a kernel without CONFIG_ANON_VMA_NAME */
	}
	refuse("it calls prctl with option %ld", option);
}

long on_arch_prctl(struct trap *t) {
	long option = t->args[0];

	if (option == ARCH_GET_FS || option == ARCH_GET_GS) {
		return run_here(t);
	}
	/* The other options, such as the request for AMX, fail as on an older kernel. */
	return -EINVAL;
}
