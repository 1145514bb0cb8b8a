/* Forwards a system call to rank 0, normally in a message (caller.h).
 *
 * If that is not possible, because mapd has provided no mailbox, the call travels through shared memory. No buffer is copied
 * then, and three threads take part:
 *
 *     the caller                 call_by_memory  posts the call, and watches for signals until the reply
 *     the dispatcher of rank 0   accept_call     starts a worker, because the call may block
 *     that worker                serve           makes the call, and replies
 */
#include "home.h"
#include "callee.h"
#include "caller.h"
#include "files.h"
#include "routing.h"
#include "rpc.h"
#include "thread.h"
#include "waiting.h"
#include "worker.h"

#define SIGNAL_CHECK (SECOND / 20) /* how often a thread in call_by_memory looks for signals */

/* A call in shared memory is on the caller's stack. */
struct forwarded {
	struct rpc call;    /* it is first, so that its address is that of the whole */
	_Atomic int worker; /* the ID of the thread on rank 0, once that has started */
	int raised;         /* if positive, the signal that the call has caused */
};

static void serve(void *argument) {
	struct forwarded *forwarded = argument;
	long number = forwarded->call.args[0];
	const long *args = &forwarded->call.args[1];
	forwarded->worker = (int)raw(SYS_gettid, 0);

	set_mask(ALL_SIGNALS); /* this unblocks SIGSYS, with which the caller can interrupt the call */
	long result = run_forwarded(number, args, &forwarded->raised);
	rpc_reply(&forwarded->call, result);
}

static long accept_call(struct rpc *call) {
	worker_start(serve, call);
	return RPC_LATER;
}

/* call_by_memory has the same outcome as call_by_message. If a handler becomes due, it asks rank 0 to interrupt the call. The
 * handler cannot run before rank 0 is done with the arguments, because it may never return. */
static void call_by_memory(struct remote_call *call) {
	struct forwarded forwarded = {.call.function = accept_call, .call.args = {call->number}};
	memcpy(&forwarded.call.args[1], call->args, sizeof call->args);
	rpc_post(0, &forwarded.call);

	for (;;) {
		sleep_on(&forwarded.call.done, 0, SIGNAL_CHECK);
		if (forwarded.call.done) {
			break;
		}

		/* A SIGSYS that comes before the worker's call has no effect, so every check sends another. */
		call->due = admit_signals(call->mask);
		if (call->due && forwarded.worker) {
			CALL(0, rpc_syscall, SYS_tgkill, program_id(), forwarded.worker, SIGSYS);
		}
	}
	call->result = forwarded.call.result;
	call->raised = forwarded.raised;
}

/* forward runs a call on rank 0, as if the calling thread made it. */
static long forward(struct trap *t, bool restartable) {
	struct remote_call call = {.number = t->number, .mask = t->wait_mask};
	memcpy(call.args, t->args, sizeof call.args);
	if (!call_by_message(0, &call)) {
		call_by_memory(&call);
	}

	if (call.raised > 0) {
		raise_here(call.raised);
	}
	return call.result == -EINTR ? interrupted_result(t, restartable) : call.result;
}

long on_home(struct trap *t) {
	if (rank != 0) {
		return forward(t, true);
	}

	long result;
	bool answered = spare_own_descriptors(t->number, t->args, &result);
	return answered ? result : run_interruptibly(t);
}

long on_home_wait(struct trap *t) {
	return forward(t, false);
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

/* wait_on_rank_0 lets the kernel install the mask for the time of the call. */
static long wait_on_rank_0(struct trap *t, long *argument) {
	struct pselect_mask structure = {.mask = &t->wait_mask, .size = sizeof t->wait_mask};
	if (t->number == SYS_pselect6) {
		argument[0] = (long)&structure;
	} else {
		argument[0] = (long)structure.mask;
		argument[1] = (long)structure.size;
	}
	return run_here(t);
}

/* On another rank, the mask applies to this thread, and not to the worker on rank 0. */
static long wait_on_other_rank(struct trap *t, long *argument) {
	*argument = 0;
	long result = forward(t, false);

	/* A program may expect that a signal which only this call admits makes it fail. If the call has succeeded first, that signal
	 * must stay pending. */
	const siginfo_t *info = &t->postponed.info;
	if (t->interrupted && result != -EINTR && (*t->mask & BIT(info->si_signo))) {
		t->interrupted = false;
		raw(SYS_rt_tgsigqueueinfo, raw(SYS_getpid, 0), raw(SYS_gettid, 0), info->si_signo, info);
	}
	return result;
}

long on_masked_wait(struct trap *t) {
	long *argument = mask_argument(t);

	const uint64_t *given = (uint64_t *)*argument;
	if (t->number == SYS_pselect6 && *argument) {
		given = ((struct pselect_mask *)*argument)->mask;
	}
	if (given) {
		t->wait_mask = without_sigsys(*given);
	}

	thread_takes(~t->wait_mask);
	long result = rank == 0 ? wait_on_rank_0(t, argument) : wait_on_other_rank(t, argument);
	thread_takes(~*t->mask);
	return result;
}
