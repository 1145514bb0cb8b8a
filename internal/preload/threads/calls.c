/* The table of system calls. To support another call, add a line here. filter.c builds the seccomp filter from the table. */
#include "calls.h"
#include "clocks.h"
#include "clone.h"
#include "files.h"
#include "futexes.h"
#include "home.h"
#include "machines.h"
#include "mmap.h"
#include "process.h"
#include "report.h"
#include "scratch.h"
#include "signals.h"
#include "stacks.h"
#include "thread.h"

static long absent(struct trap *t) {
	(void)t;
	return -ENOSYS;
}

static long ignored(struct trap *t) {
	(void)t;
	return 0;
}

static long save_and_exit(struct trap *t) {
	save_scratch_files(0, UINTPTR_MAX);
	return on_exit_group(t);
}

/* A place is the ranks on which the kernel runs a call directly. */
enum place { NOWHERE, RANK_0, ANY_RANK };

struct entry {
	const char *name;
	enum place place;
	handler *handle; /* it runs on the other ranks; without one, the program ends there */
};

/* The call runs on the caller's rank. */
#define ANY(name) [SYS_##name] = {#name, ANY_RANK, NULL}

/* The call runs on rank 0, and the other ranks forward it. WAITS is for those that SA_RESTART does not restart. */
#define HOMED(name) [SYS_##name] = {#name, RANK_0, on_home}
#define WAITS(name) [SYS_##name] = {#name, RANK_0, on_home_wait}

/* A handler carries out the call on every rank. */
#define BY(name, function) [SYS_##name] = {#name, NOWHERE, function}

/* The call ends the program, as does one that is not in the table. */
#define REFUSED(name) [SYS_##name] = {#name, NOWHERE, NULL}

static const struct entry calls[FIRST_RECENT] = {
	/* These concern only the calling thread, or no state at all. */
	ANY(restart_syscall),
	ANY(pause),
	ANY(nanosleep),
	ANY(sched_yield),
	ANY(getrandom),
	ANY(gettimeofday),
	ANY(time),
	ANY(sched_get_priority_max),
	ANY(sched_get_priority_min),

	/* Files. */
	BY(open, on_open),
	BY(openat, on_open),
	BY(fcntl, on_fcntl),
	HOMED(read),
	HOMED(write),
	HOMED(pread64),
	HOMED(pwrite64),
	HOMED(readv),
	HOMED(writev),
	HOMED(preadv),
	HOMED(pwritev),
	HOMED(preadv2),
	HOMED(pwritev2),
	HOMED(lseek),
	BY(close, on_home), /* like dup2 and dup3, it must spare the library's descriptors, also on rank 0 */
	HOMED(creat),
	HOMED(dup),
	BY(dup2, on_home),
	BY(dup3, on_home),
	HOMED(pipe),
	HOMED(pipe2),
	HOMED(ioctl),
	HOMED(flock),
	HOMED(fsync),
	HOMED(fdatasync),
	HOMED(sync),
	HOMED(syncfs),
	HOMED(sync_file_range),
	HOMED(truncate),
	HOMED(ftruncate),
	HOMED(fallocate),
	HOMED(fadvise64),
	HOMED(readahead),
	HOMED(sendfile),
	HOMED(splice),
	HOMED(tee),
	HOMED(copy_file_range),
	HOMED(memfd_create),
	HOMED(eventfd),
	HOMED(eventfd2),
	HOMED(timerfd_create),
	HOMED(timerfd_settime),
	HOMED(timerfd_gettime),
	HOMED(inotify_init),
	HOMED(inotify_init1),
	HOMED(inotify_add_watch),
	HOMED(inotify_rm_watch),

	/* Names and attributes. */
	HOMED(stat),
	HOMED(fstat),
	HOMED(lstat),
	HOMED(newfstatat),
	HOMED(statx),
	HOMED(statfs),
	HOMED(fstatfs),
	HOMED(access),
	HOMED(faccessat),
	HOMED(getdents),
	HOMED(getdents64),
	HOMED(getcwd),
	HOMED(chdir),
	HOMED(fchdir),
	HOMED(umask),
	HOMED(rename),
	HOMED(renameat),
	HOMED(renameat2),
	HOMED(mkdir),
	HOMED(mkdirat),
	HOMED(rmdir),
	HOMED(link),
	HOMED(linkat),
	HOMED(unlink),
	HOMED(unlinkat),
	HOMED(symlink),
	HOMED(symlinkat),
	HOMED(readlink),
	HOMED(readlinkat),
	HOMED(mknod),
	HOMED(mknodat),
	HOMED(chmod),
	HOMED(fchmod),
	HOMED(fchmodat),
	HOMED(chown),
	HOMED(fchown),
	HOMED(lchown),
	HOMED(fchownat),
	HOMED(utime),
	HOMED(utimes),
	HOMED(futimesat),
	HOMED(utimensat),
	HOMED(getxattr),
	HOMED(lgetxattr),
	HOMED(fgetxattr),
	HOMED(setxattr),
	HOMED(lsetxattr),
	HOMED(fsetxattr),
	HOMED(listxattr),
	HOMED(llistxattr),
	HOMED(flistxattr),
	HOMED(removexattr),
	HOMED(lremovexattr),
	HOMED(fremovexattr),

	/* Sockets, and waiting for descriptors. */
	HOMED(socket),
	HOMED(socketpair),
	HOMED(bind),
	HOMED(listen),
	HOMED(accept),
	HOMED(accept4),
	HOMED(connect),
	HOMED(shutdown),
	HOMED(sendto),
	HOMED(recvfrom),
	HOMED(sendmsg),
	HOMED(recvmsg),
	HOMED(sendmmsg),
	HOMED(recvmmsg),
	HOMED(getsockname),
	HOMED(getpeername),
	HOMED(setsockopt),
	HOMED(getsockopt),
	HOMED(epoll_create),
	HOMED(epoll_create1),
	HOMED(epoll_ctl),
	WAITS(poll),
	WAITS(select),
	WAITS(epoll_wait),
	BY(ppoll, on_masked_wait),
	BY(pselect6, on_masked_wait),
	BY(epoll_pwait, on_masked_wait),

	/* The process. */
	[SYS_getpid] = {"getpid", RANK_0, on_getpid},
	HOMED(getppid),
	HOMED(getpgrp),
	HOMED(getpgid),
	HOMED(getsid),
	HOMED(getuid),
	HOMED(geteuid),
	HOMED(getgid),
	HOMED(getegid),
	HOMED(getresuid),
	HOMED(getresgid),
	HOMED(getgroups),
	HOMED(capget),
	HOMED(uname),
	HOMED(sysinfo),
	HOMED(getrlimit),
	BY(setrlimit, on_limit),
	BY(prlimit64, on_limit),
	HOMED(wait4),
	HOMED(waitid),
	BY(prctl, on_prctl),
	BY(arch_prctl, on_arch_prctl),
	BY(exit_group, save_and_exit),
	BY(fork, on_fork),
	BY(vfork, on_fork),
	BY(execve, on_exec),
	BY(execveat, on_exec),

	/* Threads. dmalloc chooses where they run, so it ignores their affinity. */
	BY(clone, on_clone),
	BY(exit, on_exit_thread),
	BY(gettid, on_gettid),
	BY(futex, on_futex),
	BY(set_robust_list, on_set_robust_list),
	BY(sched_getaffinity, on_sched_getaffinity),
	BY(sched_setaffinity, ignored),
	BY(getcpu, on_getcpu),
	BY(getpriority, on_priority),
	BY(setpriority, on_priority),
	BY(sched_getparam, on_thread_call),
	BY(sched_setparam, on_thread_call),
	BY(sched_getscheduler, on_thread_call),
	BY(sched_setscheduler, on_thread_call),
	BY(sched_rr_get_interval, on_thread_call),

	/* Signals and time. */
	BY(rt_sigaction, on_sigaction),
	BY(rt_sigreturn, on_sigreturn),
	BY(sigaltstack, on_sigaltstack),
	BY(rt_sigprocmask, on_sigprocmask),
	BY(rt_sigpending, on_sigpending),
	BY(rt_sigsuspend, on_sigsuspend),
	BY(rt_sigtimedwait, on_sigtimedwait),
	BY(tkill, on_tkill),
	BY(tgkill, on_tgkill),
	BY(kill, on_kill),
	BY(rt_sigqueueinfo, on_kill),
	HOMED(alarm),
	HOMED(getitimer),
	BY(setitimer, on_setitimer),
	BY(clock_gettime, on_clock_gettime),
	BY(clock_nanosleep, on_clock_nanosleep),
	BY(clock_getres, on_clock_getres),
	BY(getrusage, on_getrusage),
	BY(times, on_times),

	/* Memory. Pages move regardless of locks. */
	BY(mmap, on_mmap),
	BY(munmap, on_munmap),
	BY(mprotect, on_mprotect),
	BY(mremap, on_mremap),
	BY(madvise, on_madvise),
	BY(brk, on_brk),
	BY(msync, on_msync),
	BY(mlock, ignored),
	BY(mlock2, ignored),
	BY(munlock, ignored),
	BY(mlockall, ignored),
	BY(munlockall, ignored),

	/* A kernel can be built without these. */
	BY(rseq, absent),
	BY(membarrier, absent),
	BY(mbind, absent),
	BY(get_mempolicy, absent),
	BY(set_mempolicy, absent),
	BY(move_pages, absent),
	BY(pkey_alloc, absent),
	BY(perf_event_open, absent),

	/* These are listed only to be named in the message. */
	REFUSED(shmget),
	REFUSED(shmat),
	REFUSED(shmctl),
	REFUSED(semget),
	REFUSED(semop),
	REFUSED(semtimedop),
	REFUSED(semctl),
	REFUSED(msgget),
	REFUSED(msgsnd),
	REFUSED(msgrcv),
	REFUSED(mq_open),
	REFUSED(timer_create),
	REFUSED(signalfd),
	REFUSED(signalfd4),
	REFUSED(rt_tgsigqueueinfo),
	REFUSED(setuid),
	REFUSED(setgid),
	REFUSED(setreuid),
	REFUSED(setregid),
	REFUSED(setresuid),
	REFUSED(setresgid),
	REFUSED(setgroups),
	REFUSED(setpgid),
	REFUSED(setsid),
	REFUSED(capset),
	REFUSED(chroot),
	REFUSED(mount),
	REFUSED(unshare),
	REFUSED(setns),
	REFUSED(seccomp),
	REFUSED(ptrace),
	REFUSED(personality),
	REFUSED(mincore),
	REFUSED(vmsplice),
	REFUSED(io_setup),
	REFUSED(userfaultfd),
	REFUSED(process_vm_readv),
	REFUSED(process_vm_writev),
	REFUSED(set_tid_address),
	REFUSED(get_robust_list),
	REFUSED(sched_getattr),
	REFUSED(sched_setattr),
	REFUSED(ioprio_set),
	REFUSED(ioprio_get),
	REFUSED(adjtimex),
	REFUSED(clock_adjtime),
	REFUSED(clock_settime),
};

bool runs_directly(unsigned number) {
	enum place place = calls[number].place;
	return place == ANY_RANK || (place == RANK_0 && rank == 0);
}

long handle_call(struct trap *t) {
	/* Without this call, glibc's closefrom would close what /proc lists until nothing is left, which would never end. */
	if (t->number == CLOSE_RANGE) {
		return on_home(t);
	}
	if (t->number < 0 || t->number >= FIRST_RECENT) {
		return -ENOSYS;
	}

	check_scratch_use(t);

	const struct entry *entry = &calls[t->number];
	if (entry->handle) {
		return entry->handle(t);
	}
	if (entry->name) {
		refuse("it uses the system call %s", entry->name);
	}
	refuse("it uses system call number %ld", t->number);
}
