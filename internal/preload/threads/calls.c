#include "calls.h"
#include "clocks.h"
#include "futexes.h"
#include "home.h"
#include "machines.h"
#include "mappings.h"
#include "report.h"
#include "signals.h"
#include "thread.h"

#include <asm/prctl.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <sys/prctl.h>

/* Calls from this number on are newer than Linux 5.0. They fail with ENOSYS, because programs must expect that. */
enum { FIRST_RECENT = 424 };
enum { BY_SECCOMP = 1 }; /* the si_code */

static long absent(struct trap *t) {
	return (void)t, -ENOSYS;
}
static long ignored(struct trap *t) {
	return (void)t, 0;
}

static long on_new_process(struct trap *t) {
	return on_clone(&(struct trap){.number = t->number});
}

static long on_exec(struct trap *t) {
	refuse(
		"it runs %.200s with exec; give that program to dmalloc run directly, and set its environment variables before `dmalloc`",
		(char *)t->args[t->number == SYS_execveat]);
}

static long on_prctl(struct trap *t) {
	switch (t->args[0]) {
	case PR_SET_NAME:
	case PR_GET_NAME:
	case PR_SET_TIMERSLACK:
	case PR_GET_TIMERSLACK:
		return run_here(t);
	case PR_CAPBSET_READ:
	case PR_GET_DUMPABLE:
		return on_home(t);
	case 0x53564d41: /* PR_SET_VMA, as without CONFIG_ANON_VMA_NAME */
		return -EINVAL;
	}
	refuse("it calls prctl with option %ld", t->args[0]);
}

/* The other options, such as the request for AMX, fail as on an older kernel. */
static long on_arch_prctl(struct trap *t) {
	return t->args[0] == ARCH_GET_FS || t->args[0] == ARCH_GET_GS ? run_here(t) : -EINVAL;
}

enum place { NOWHERE, RANK_0, ANY_RANK };

/* The kernel runs a call directly on the ranks of its place. On the others, its handler does, or the program ends if it has none.
 */
static const struct entry {
	const char *name;
	enum place place;
	handler *handle;
} calls[FIRST_RECENT] = {
#define ANY(name) [SYS_##name] = {#name, ANY_RANK, NULL}
#define HOMED(name) [SYS_##name] = {#name, RANK_0, on_home}
#define WAITS(name) [SYS_##name] = {#name, RANK_0, on_home_wait}
#define BY(name, function) [SYS_##name] = {#name, NOWHERE, function}
#define REFUSED(name) [SYS_##name] = {#name, NOWHERE, NULL}

	/* These concern only the calling thread, or no state at all. */
	ANY(rt_sigreturn),
	ANY(restart_syscall),
	ANY(sigaltstack),
	ANY(pause),
	ANY(nanosleep),
	ANY(sched_yield),
	ANY(getrandom),
	ANY(getcpu),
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
	HOMED(close),
	HOMED(creat),
	HOMED(dup),
	HOMED(dup2),
	HOMED(dup3),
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
	BY(exit_group, on_exit_group),
	BY(fork, on_new_process),
	BY(vfork, on_new_process),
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
	BY(getpriority, on_priority),
	BY(setpriority, on_priority),
	BY(sched_getparam, on_thread_call),
	BY(sched_setparam, on_thread_call),
	BY(sched_getscheduler, on_thread_call),
	BY(sched_setscheduler, on_thread_call),
	BY(sched_rr_get_interval, on_thread_call),

	/* Signals and time. */
	BY(rt_sigaction, on_sigaction),
	BY(rt_sigprocmask, on_sigprocmask),
	BY(rt_sigpending, on_sigpending),
	BY(rt_sigsuspend, on_sigsuspend),
	BY(rt_sigtimedwait, on_sigtimedwait),
	BY(tkill, on_tkill),
	BY(tgkill, on_tgkill),
	HOMED(kill),
	HOMED(alarm),
	HOMED(getitimer),
	HOMED(rt_sigqueueinfo),
	BY(setitimer, on_setitimer),
	BY(clock_gettime, on_clock_gettime),
	BY(clock_nanosleep, on_clock_nanosleep),
	BY(clock_getres, on_clock_getres),
	BY(getrusage, on_getrusage),
	BY(times, on_times),

	/* Memory. No mapping is written back to a file, and pages move regardless of locks. */
	BY(mmap, on_mmap),
	BY(munmap, on_munmap),
	BY(mprotect, on_mprotect),
	BY(mremap, on_mremap),
	BY(madvise, on_madvise),
	BY(brk, on_brk),
	BY(msync, ignored),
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

static long dispatch(struct trap *t) {
	if (t->number >= FIRST_RECENT || t->number < 0) {
		return -ENOSYS;
	}
	const struct entry *e = &calls[t->number];
	if (e->handle) {
		return e->handle(t);
	}
	if (e->name) {
		refuse("it uses the system call %s", e->name);
	}
	refuse("it uses system call number %ld", t->number);
}

static void on_trap(int signal, siginfo_t *info, void *context) {
	(void)signal;
	if (info->si_code != BY_SECCOMP) { /* it only interrupts a call: see home.c */
		return;
	}
	if (info->si_arch != AUDIT_ARCH_X86_64) {
		refuse("it makes a 32-bit system call");
	}
	ucontext_t *c = context;
	greg_t *r = c->uc_mcontext.gregs;
	long result = dispatch(&(struct trap){
		info->si_syscall, {r[REG_RDI], r[REG_RSI], r[REG_RDX], r[REG_R10], r[REG_R8], r[REG_R9]}, c, (uint64_t *)&c->uc_sigmask});
	r[REG_RAX] = result == RESTART ? info->si_syscall : result;
	r[REG_RIP] -= result == RESTART ? 2 : 0; /* the length of the instruction syscall */
}

#define LOAD(offset) (struct sock_filter) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offset)
#define IF_EQUAL(value, then, otherwise) (struct sock_filter) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, value, then, otherwise)
#define RETURN(action) (struct sock_filter) BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_##action)

void trap_calls(void) {
	struct sock_filter code[2 * FIRST_RECENT + 8], *next = code;
	*next++ = LOAD(offsetof(struct seccomp_data, arch));
	*next++ = IF_EQUAL(AUDIT_ARCH_X86_64, 1, 0);
	*next++ = RETURN(TRAP);
	*next++ = LOAD(offsetof(struct seccomp_data, nr));
	for (unsigned number = 0; number < FIRST_RECENT; number++) {
		if (calls[number].place == ANY_RANK || (calls[number].place == RANK_0 && rank == 0)) {
			*next++ = IF_EQUAL(number, 0, 1);
			*next++ = RETURN(ALLOW);
		}
	}
	*next++ = LOAD(offsetof(struct seccomp_data, instruction_pointer) +
	               4); /* its high half is that of the library in the library's own calls */
	*next++ = IF_EQUAL(LIBRARY >> 32, 0, 1);
	*next++ = RETURN(ALLOW);
	*next++ = RETURN(TRAP);

	catch_signal(SIGSYS, on_trap, SA_NODEFER);
	struct sock_fprog filter = {(unsigned short)(next - code), code};
	if (raw(SYS_prctl, PR_SET_NO_NEW_PRIVS, 1) ||
	    raw(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_TSYNC | SECCOMP_FILTER_FLAG_SPEC_ALLOW, &filter)) {
		refuse("the host of rank %d does not allow a seccomp filter", rank);
	}
}
