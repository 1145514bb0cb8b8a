/* Makes the ranks look like one process to signals. Each rank's kernel still delivers them. This file copies every action to all
 * ranks, tracks which thread accepts which signal, and carries a signal to the rank of its thread. */
#include "signals.h"
#include "rpc.h"
#include "thread.h"

enum {
	HAS_RESTORER = 0x04000000, /* SA_RESTORER, which the C library's headers omit */
	LAST_SIGNAL = 64,
	INFO_BYTES = 4 * sizeof(long), /* the start of a siginfo_t, up to and including the value of sigqueue */
};

/* The kernel's form of struct sigaction. */
struct action {
	void *function;
	unsigned long flags;
	void (*restorer)(void);
	uint64_t mask;
};

static SHARED struct {
	PAGED _Atomic uint64_t caught;
	_Atomic uint64_t restarting;
	struct action wrapped[NSIG]; /* the program's action, for a signal whose handler is run_handler */
} actions;

/* The library's signal handlers return to this code, which calls rt_sigreturn. Unwinders recognize a signal frame by exactly
 * these two instructions. They also look up the byte before them, which must not be in a function, hence the nop. */
void return_from_signal(void);
__asm__(".text\n"
        "nop\n"
        "return_from_signal: mov $15, %rax\n"
        "syscall");

void catch_signal(int signal, signal_handler *function, unsigned long flags) {
	struct action action = {
		.function = (void *)function,
		.flags = SA_SIGINFO | HAS_RESTORER | flags,
		.restorer = return_from_signal,
		.mask = without_sigsys(ALL_SIGNALS),
	};
	raw(SYS_rt_sigaction, signal, &action, NULL, sizeof action.mask);
}

/* Actions. */

uint64_t caught_signals(void) {
	return actions.caught;
}

uint64_t restarting_signals(void) {
	return actions.restarting;
}

static bool has_handler(const struct action *action) {
	return action->function != (void *)SIG_DFL && action->function != (void *)SIG_IGN;
}

static void set_member(_Atomic uint64_t *set, int signal, bool member) {
	if (member) {
		*set |= BIT(signal);
	} else {
		*set &= ~BIT(signal);
	}
}

/* publish_action gives the other ranks an action that this rank's kernel already has. */
static void publish_action(int signal, const struct action *action) {
	set_member(&actions.caught, signal, has_handler(action));
	set_member(&actions.restarting, signal, action->flags & SA_RESTART);
	BROADCAST(rpc_syscall, SYS_rt_sigaction, signal, (long)action, 0, sizeof action->mask);
}

/* name_sender makes a signal that this rank has sent appear to come from the program's process. glibc's handler for
 * pthread_cancel ignores a signal from any other. */
static void name_sender(siginfo_t *info) {
	bool has_sender = info->si_code == SI_USER || info->si_code == SI_TKILL;
	if (has_sender && info->si_pid == raw(SYS_getpid, 0)) {
		info->si_pid = program_id();
	}
}

/* run_handler wraps a handler of the program that can see the sender (SA_SIGINFO), or that runs only once (SA_RESETHAND). */
static void run_handler(int signal, siginfo_t *info, void *context) {
	struct action action = actions.wrapped[signal];
	name_sender(info);

	/* The kernel has reset the action only on this rank. Calls between ranks need blocked signals. */
	if (action.flags & SA_RESETHAND) {
		uint64_t mask = swap_exact_mask(without_sigsys(ALL_SIGNALS));
		publish_action(signal, &(struct action){.function = (void *)SIG_DFL});
		set_mask(mask);
	}

	signal_handler *function = (signal_handler *)action.function;
	function(signal, info, context);
}

long on_sigaction(struct trap *t) {
	unsigned signal = (unsigned)t->args[0];
	const struct action *given = (struct action *)t->args[1];
	struct action *old_out = (struct action *)t->args[2];
	long mask_size = t->args[3];

	if (signal >= NSIG) {
		return -EINVAL;
	}

	/* Convert the program's action to the one that the kernels get. */
	struct action action = given ? *given : (struct action){0};
	struct action old_wrapped = actions.wrapped[signal];
	bool needs_wrapper = has_handler(&action) && (action.flags & (SA_SIGINFO | SA_RESETHAND));
	if (needs_wrapper) {
		actions.wrapped[signal] = action;
		action.function = run_handler;
		action.flags |= SA_SIGINFO;
	}
	action.mask = without_sigsys(action.mask);

	/* For SIGSYS, the call changes nothing, and reports the default action. */
	struct action old = {0};
	if (signal != SIGSYS) {
		long error = raw(SYS_rt_sigaction, signal, given ? &action : NULL, &old, mask_size);
		if (error) {
			return error;
		}
		if (given) {
			publish_action((int)signal, &action);
		}
	}

	if (old_out) {
		*old_out = old.function == run_handler ? old_wrapped : old;
	}
	return 0;
}

/* Masks and waiting. */

/* This changes the mask in the signal frame, which the kernel installs when the handler of SIGSYS returns. */
long on_sigprocmask(struct trap *t) {
	int how = (int)t->args[0];
	const uint64_t *set = (uint64_t *)t->args[1];
	uint64_t *old_out = (uint64_t *)t->args[2];
	size_t mask_size = (size_t)t->args[3];

	uint64_t old = *t->mask;
	if (mask_size != sizeof old) {
		return -EINVAL;
	}

	if (set) {
		uint64_t mask;
		switch (how) {
		case SIG_BLOCK:
			mask = old | *set;
			break;
		case SIG_UNBLOCK:
			mask = old & ~*set;
			break;
		case SIG_SETMASK:
			mask = *set;
			break;
		default:
			return -EINVAL;
		}
		uint64_t unblockable = BIT(SIGSYS) | BIT(SIGKILL) | BIT(SIGSTOP);
		*t->mask = mask & ~unblockable;
	}

	if (old_out) {
		*old_out = old;
	}
	thread_takes(~*t->mask);
	return 0;
}

long on_sigpending(struct trap *t) {
	uint64_t *pending = (uint64_t *)t->args[0];

	uint64_t for_thread;
	uint64_t for_process;
	raw(SYS_rt_sigpending, &for_thread, sizeof for_thread);
	CALL(0, rpc_syscall, SYS_rt_sigpending, (long)&for_process, sizeof for_process);

	/* All signals are blocked during this handler, but only those that the program blocks count as pending. */
	*pending = (for_thread | for_process) & *t->mask;
	return 0;
}

long on_sigsuspend(struct trap *t) {
	const uint64_t *given = (uint64_t *)t->args[0];
	long mask_size = t->args[1];

	uint64_t mask = without_sigsys(*given);
	thread_takes(~mask);
	long result = raw(SYS_rt_sigsuspend, &mask, mask_size);
	thread_takes(~*t->mask);
	return result;
}

long on_sigtimedwait(struct trap *t) {
	const uint64_t *awaited = (uint64_t *)t->args[0];
	siginfo_t *info = (siginfo_t *)t->args[1];

	thread_takes(~*t->mask | *awaited);
	long result = run_interruptibly(t);
	thread_takes(~*t->mask);

	if (result > 0 && info) {
		name_sender(info);
	}
	return result;
}

/* Signals to one thread. */

static long signal_local_thread(struct rpc *call) {
	long thread = call->args[0];
	long signal = call->args[1];

	long process = raw(SYS_getpid, 0);
	return raw(SYS_tgkill, process, thread, signal);
}

static long signal_thread(int thread, long signal) {
	if ((int)signal == SIGSYS) {
		refuse("it sends SIGSYS, which dmalloc needs for itself");
	}
	return CALL(rank_of(thread), signal_local_thread, kernel_id(thread), signal);
}

long on_tkill(struct trap *t) {
	int thread = (int)t->args[0];
	long signal = t->args[1];

	return signal_thread(thread, signal);
}

long on_tgkill(struct trap *t) {
	long process = t->args[0];
	long thread = t->args[1];
	long signal = t->args[2];

	/* Other processes are those of rank 0's machine. */
	if ((int)process != program_id()) {
		return CALL(0, rpc_syscall, SYS_tgkill, process, thread, signal);
	}
	return signal_thread((int)thread, signal);
}

/* Signals to the process. */

static long find_taker(struct rpc *call) {
	int signal = (int)call->args[0];

	return thread_taking(signal);
}

/* deliver sends a signal to a thread of this rank. The arguments after the thread's ID are the start of the siginfo_t. */
static long deliver(struct rpc *call) {
	long thread = call->args[0];
	siginfo_t info = {0};
	memcpy(&info, &call->args[1], INFO_BYTES);

	/* The kernel reserves the codes from 0 on for itself. */
	if (info.si_code >= 0) {
		info.si_code = SI_QUEUE;
	}

	long process = raw(SYS_getpid, 0);
	return raw(SYS_rt_tgsigqueueinfo, process, thread, info.si_signo, &info);
}

/* offer_signal moves a signal that is pending on rank 0 to another rank, if a thread there would accept it. */
static void offer_signal(int signal, int to) {
	long thread = CALL(to, find_taker, signal);
	if (thread == 0) {
		return;
	}

	siginfo_t info;
	if (take_pending(signal, &info) != signal) {
		return; /* it is no longer pending */
	}

	struct rpc call = {.function = deliver, .args = {thread}};
	memcpy(&call.args[1], &info, INFO_BYTES);
	long error = rpc_call(to, &call);
	if (error) {
		/* The thread has just ended, so the signal becomes pending again. */
		raw(SYS_kill, program_id(), signal);
	}
}

void forward_signals(void) {
	uint64_t pending;
	raw(SYS_rt_sigpending, &pending, sizeof pending);
	if (pending == 0) {
		return;
	}

	for (int signal = 1; signal <= LAST_SIGNAL; signal++) {
		if (!(pending & BIT(signal))) {
			continue;
		}
		/* If a thread of rank 0 accepts the signal, the kernel delivers it there. */
		for (int to = 1; to < ranks && !thread_taking(signal); to++) {
			offer_signal(signal, to);
		}
	}
}
