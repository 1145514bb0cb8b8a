#include "home.h"
#include "rpc.h"
#include "signals.h"
#include "thread.h"
#include "waiting.h"
#include "worker.h"

#include <sys/resource.h>
#include <sys/time.h>

#define SIGNAL_CHECK (SECOND / 20) /* how often a thread that waits for rank 0 looks for signals */

struct forwarded {
	struct rpc call;
	_Atomic int worker; /* the thread on rank 0 */
	int raised;         /* the signal that the call has caused */
};

static void serve(void *forwarded) {
	struct forwarded *f = forwarded;
	f->worker = (int)raw(SYS_gettid, 0);
	set_mask(~0ULL); /* so SIGSYS can interrupt the call */
	long result = rpc_syscall(&f->call);
	if (result == -EPIPE || result == -EFBIG) {
		f->raised = (int)raw(SYS_rt_sigtimedwait, &(uint64_t){BIT(result == -EPIPE ? SIGPIPE : SIGXFSZ)}, NULL,
		                     &(struct timespec){0}, sizeof(uint64_t));
	}
	rpc_reply(&f->call, result);
}

static long accept_call(struct rpc *call) {
	worker_start(serve, call);
	return RPC_LATER;
}

/* forward runs a call with a signal mask. A handler must wait until rank 0 is done with the arguments, because it may not return.
 */
static long forward(struct trap *t, uint64_t mask, bool restarts) {
	const long *a = t->args;
	struct forwarded f = {.call = {.function = accept_call, .args = {t->number, a[0], a[1], a[2], a[3], a[4], a[5]}}};
	uint64_t pending = 0;
	rpc_post(0, &f.call);
	while (sleep_on(&f.call.done, 0, SIGNAL_CHECK), !f.call.done) {
		set_mask(mask | caught_signals());
		set_mask(~0ULL);
		raw(SYS_rt_sigpending, &pending, sizeof pending);
		if ((pending &= ~mask) && f.worker) {
			CALL(0, rpc_syscall, SYS_tgkill, program_id(), f.worker, SIGSYS);
		}
	}
	if (f.raised > 0) {
		raw(SYS_tkill, raw(SYS_gettid, 0), f.raised);
	}
	if (f.call.result != -EINTR) {
		return f.call.result;
	}
	return !pending || (restarts && !(pending & ~restarting_signals())) ? RESTART : -EINTR;
}

long on_home(struct trap *t) {
	return rank == 0 ? run_interruptibly(t) : forward(t, *t->mask, true);
}
long on_home_wait(struct trap *t) {
	return forward(t, *t->mask, false);
}

/* O_DIRECT only bypasses a cache. A device must not access pages that another rank can take away. */
long on_open(struct trap *t) {
	static const char own_thread[] = "/proc/thread-self";
	long *path = &t->args[t->number == SYS_openat];
	if (rank != 0 && *path && strncmp((char *)*path, own_thread, sizeof own_thread - 1) == 0) {
		refuse("it opens %.100s, which exists only for the threads of rank 0", (char *)*path);
	}
	path[1] &= ~O_DIRECT;
	return on_home(t);
}

long on_fcntl(struct trap *t) {
	if ((int)t->args[1] == F_SETFL) {
		t->args[2] &= ~O_DIRECT;
	}
	return on_home(t);
}

/* Rank 0 could count only its own processor time, and its addresses include the whole heap. */
long on_limit(struct trap *t) {
	const long *a = t->args + (t->number == SYS_prlimit64);
	const struct rlimit *limit = (struct rlimit *)a[1];
	if (limit && limit->rlim_cur != RLIM_INFINITY && ((int)a[0] == RLIMIT_CPU || (int)a[0] == RLIMIT_AS)) {
		refuse("it sets the resource limit %s", (int)a[0] == RLIMIT_CPU ? "RLIMIT_CPU" : "RLIMIT_AS");
	}
	return on_home(t);
}

long on_setitimer(struct trap *t) {
	const struct itimerval *timer = (struct itimerval *)t->args[1];
	if ((int)t->args[0] != ITIMER_REAL && timer && timerisset(&timer->it_value)) {
		refuse("it sets a timer on processor time (ITIMER_VIRTUAL or ITIMER_PROF), as a build with -pg does");
	}
	return on_home(t);
}

/* ppoll, epoll_pwait and pselect6 replace the signal mask while they wait. The last has its address and size in a structure. */
long on_masked_wait(struct trap *t) {
	long *argument = &t->args[t->number == SYS_ppoll ? 3 : t->number == SYS_epoll_pwait ? 4 : 5];
	const uint64_t *given = t->number == SYS_pselect6 && *argument ? *(uint64_t **)*argument : (uint64_t *)*argument;
	uint64_t mask = (given ? *given : *t->mask) & ~BIT(SIGSYS), structure[] = {(uintptr_t)&mask, sizeof mask};
	if (rank == 0) {
		argument[0] = (long)(t->number == SYS_pselect6 ? structure : &mask);
		if (t->number != SYS_pselect6) {
			argument[1] = sizeof mask;
		}
		return run_here(t);
	}
	*argument = 0;
	thread_takes(~mask);
	long result = forward(t, mask, false);
	thread_takes(~*t->mask);
	if (result == -EINTR) {
		set_mask(mask);
	}
	return result;
}
