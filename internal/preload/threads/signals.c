/* Makes the ranks look like one process to signals. Each rank's kernel still delivers them. This file copies every action to all
 * ranks, starts the program's handlers, and carries a signal to the rank of its thread. */
#include "signals.h"
#include "routing.h"
#include "rpc.h"
#include "stacks.h"
#include "thread.h"

enum { HAS_RESTORER = 0x04000000 }; /* SA_RESTORER, which the C library's headers omit */

#define UNBLOCKABLE (BIT(SIGSYS) | BIT(SIGKILL) | BIT(SIGSTOP))

static SHARED struct {
	PAGED struct action wrapped[NSIG]; /* the program's action, for a signal whose handler is on_signal */
} actions;

static struct action own_action(signal_handler *function, unsigned long flags) {
	return (struct action){
		.function = (void *)function,
		.flags = SA_SIGINFO | HAS_RESTORER | flags,
		.restorer = return_from_signal,
		.mask = without_sigsys(ALL_SIGNALS),
	};
}

void catch_signal(int signal, signal_handler *function, unsigned long flags) {
	struct action action = own_action(function, flags);
	raw(SYS_rt_sigaction, signal, &action, NULL, sizeof action.mask);
}

/* Actions. */

static bool has_handler(const struct action *action) {
	return action->function != (void *)SIG_DFL && action->function != (void *)SIG_IGN;
}

/* publish_action gives the other ranks an action that this rank's kernel already has. */
static void publish_action(int signal, const struct action *action) {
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

void deliver(ucontext_t *context, const struct delivery *delivery, uint64_t mask) {
	/* The kernel has reset the action only on this rank, and has left it the flags and the mask of on_signal. */
	if (delivery->action.flags & SA_RESETHAND) {
		int signal = delivery->info.si_signo;
		struct action reset = delivery->action;
		reset.function = (void *)SIG_DFL;
		raw(SYS_rt_sigaction, signal, &reset, NULL, sizeof reset.mask);
		publish_action(signal, &reset);
	}
	enter_handler(context, delivery, mask);
}

/* on_signal is the kernel's handler for every signal that the program catches. It runs on the trap stack. */
static void on_signal(int signal, siginfo_t *info, void *argument) {
	ucontext_t *context = argument;
	struct delivery delivery = {.info = *info, .action = actions.wrapped[signal]};
	name_sender(&delivery.info);

	if (current_trap) {
		postpone(current_trap, &delivery, context);
	} else {
		deliver(context, &delivery, *(uint64_t *)&context->uc_sigmask);
	}
}

/* A handler of the program has returned, and the context in its frame is at the stack pointer. The thread repeats the call from
 * the library's code, where the filter allows it. */
long on_sigreturn(struct trap *t) {
	greg_t *registers = t->context->uc_mcontext.gregs;
	ucontext_t *interrupted = (ucontext_t *)registers[REG_RSP];
	uint64_t *mask = (uint64_t *)&interrupted->uc_sigmask;

	leave_handler(interrupted);
	*mask &= ~UNBLOCKABLE;
	thread_takes(~*mask);

	registers[REG_RIP] = (greg_t)return_from_signal;
	*t->mask = ALL_SIGNALS;
	return 0;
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
	action.mask &= ~UNBLOCKABLE;
	if (has_handler(&action)) {
		actions.wrapped[signal] = action;
		action = own_action(on_signal, action.flags | SA_ONSTACK);
		action.flags &= ~(unsigned long)SA_NODEFER;
	}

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
		*old_out = old.function == on_signal ? old_wrapped : old;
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
		*t->mask = mask & ~UNBLOCKABLE;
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
	raw(SYS_rt_sigpending, &for_thread, sizeof for_thread);
	uint64_t for_process = route_signals();

	/* All signals are blocked during this handler, but only those that the program blocks count as pending. */
	*pending = (for_thread | for_process) & *t->mask;
	return 0;
}

long on_sigsuspend(struct trap *t) {
	const uint64_t *given = (uint64_t *)t->args[0];
	long mask_size = t->args[1];

	t->wait_mask = without_sigsys(*given);
	thread_takes(~t->wait_mask);
	long result = raw(SYS_rt_sigsuspend, &t->wait_mask, mask_size);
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

/* If only the caller accepts the signal, POSIX requires that it is delivered before the call returns. The target can be the
 * program's own process under several names, such as that of its process group, so this always waits for the router. */
long on_kill(struct trap *t) {
	const long *args = t->args;

	/* Linux prefers the main thread, so a thread of rank 0 must make the call with its own mask. */
	long result = rank == 0 ? run_interruptibly(t) : CALL(0, rpc_syscall, t->number, args[0], args[1], args[2]);
	route_signals();
	return result;
}
