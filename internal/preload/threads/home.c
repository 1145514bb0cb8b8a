/* Forwards a system call to rank 0. No buffer is copied: the arguments point to shared memory, and rank 0 faults in the pages
 * that its kernel touches. Three threads take part:
 *
 *     the caller                 forward      posts the call, and watches for signals until the reply
 *     the dispatcher of rank 0   accept_call  starts a worker, because the call may block
 *     that worker                serve        makes the call, and replies
 */
#include "home.h"
#include "rpc.h"
#include "signals.h"
#include "thread.h"
#include "waiting.h"
#include "worker.h"

#define SIGNAL_CHECK (SECOND / 20) /* how often a thread that waits for rank 0 looks for signals */

/* A forwarded call is on the caller's stack. */
struct forwarded {
	struct rpc call;    /* it is first, so that its address is that of the whole */
	_Atomic int worker; /* the ID of the thread on rank 0, once that has started */
	int raised;         /* if positive, the signal that the call has caused */
};

static void serve(void *argument) {
	struct forwarded *forwarded = argument;
	forwarded->worker = (int)raw(SYS_gettid, 0);

	set_mask(ALL_SIGNALS); /* this unblocks SIGSYS, with which the caller can interrupt the call */
	long result = rpc_syscall(&forwarded->call);

	/* With these errors, the kernel also sends the thread a signal. It is meant for the caller. */
	if (result == -EPIPE) {
		forwarded->raised = (int)take_pending(SIGPIPE, NULL);
	} else if (result == -EFBIG) {
		forwarded->raised = (int)take_pending(SIGXFSZ, NULL);
	}

	rpc_reply(&forwarded->call, result);
}

static long accept_call(struct rpc *call) {
	worker_start(serve, call);
	return RPC_LATER;
}

/* check_signals lets the signals without a handler take effect, so that they can stop or end the program. It returns the signals
 * that are still pending, and that the mask admits. */
static uint64_t check_signals(uint64_t mask) {
	set_mask(mask | caught_signals());
	set_mask(ALL_SIGNALS);

	uint64_t pending = 0;
	raw(SYS_rt_sigpending, &pending, sizeof pending);
	return pending & ~mask;
}

/* await_result waits for the reply. If a handler becomes due, it asks rank 0 to interrupt the call. The handler cannot run before
 * rank 0 is done with the arguments, because it may never return. The result is the signals that were due at the last check. */
static uint64_t await_result(struct forwarded *forwarded, uint64_t mask) {
	uint64_t due = 0;
	for (;;) {
		sleep_on(&forwarded->call.done, 0, SIGNAL_CHECK);
		if (forwarded->call.done) {
			return due;
		}

		/* A SIGSYS that comes before the worker's call has no effect, so every check sends another. */
		due = check_signals(mask);
		if (due && forwarded->worker) {
			CALL(0, rpc_syscall, SYS_tgkill, program_id(), forwarded->worker, SIGSYS);
		}
	}
}

/* forward runs a call on rank 0, as if the calling thread made it with a signal mask. */
static long forward(struct trap *t, uint64_t mask, bool restartable) {
	const long *args = t->args;
	struct forwarded forwarded = {
		.call.function = accept_call,
		.call.args = {t->number, args[0], args[1], args[2], args[3], args[4], args[5]},
	};
	rpc_post(0, &forwarded.call);
	uint64_t due = await_result(&forwarded, mask);

	if (forwarded.raised > 0) {
		raise_here(forwarded.raised);
	}
	if (forwarded.call.result != -EINTR) {
		return forwarded.call.result;
	}

	/* The call was interrupted. If no handler is due, the program must not notice that. */
	if (!due) {
		return RESTART;
	}
	bool restarts = restartable && (due & ~restarting_signals()) == 0;
	return restarts ? RESTART : -EINTR;
}

long on_home(struct trap *t) {
	if (rank == 0) {
		return run_interruptibly(t);
	}
	return forward(t, *t->mask, true);
}

long on_home_wait(struct trap *t) {
	return forward(t, *t->mask, false);
}

/* pselect6 has too many arguments, so its last one points to this. */
struct pselect_mask {
	const uint64_t *mask;
	size_t size;
};

/* mask_argument returns the argument with the mask. In ppoll and epoll_pwait, the mask's size is the next one. */
static long *mask_argument(struct trap *t) {
	switch (t->number) {
	case SYS_ppoll:
		return &t->args[3];
	case SYS_epoll_pwait:
		return &t->args[4];
	default:
		return &t->args[5];
	}
}

long on_masked_wait(struct trap *t) {
	long *argument = mask_argument(t);
	bool indirect = t->number == SYS_pselect6;

	const uint64_t *given = (uint64_t *)*argument;
	if (indirect && *argument) {
		given = ((struct pselect_mask *)*argument)->mask;
	}
	uint64_t mask = without_sigsys(given ? *given : *t->mask);

	/* On rank 0, the kernel installs the mask for the time of the call. */
	if (rank == 0) {
		struct pselect_mask structure = {.mask = &mask, .size = sizeof mask};
		if (indirect) {
			argument[0] = (long)&structure;
		} else {
			argument[0] = (long)&mask;
			argument[1] = sizeof mask;
		}
		return run_here(t);
	}

	/* Otherwise the mask applies to this thread, and not to the worker on rank 0. */
	*argument = 0;
	thread_takes(~mask);
	long result = forward(t, mask, false);
	thread_takes(~*t->mask);

	/* The handler must run now, because the thread's usual mask may block it. */
	if (result == -EINTR) {
		set_mask(mask);
	}
	return result;
}
