#include "signals.h"
#include "rpc.h"
#include "thread.h"

enum { HAS_RESTORER = 0x04000000, INFO_WORDS = 4 /* of a siginfo_t, up to the value of sigqueue */ };

static SHARED struct {
	PAGED _Atomic uint64_t caught;
	_Atomic uint64_t restarting;
	struct action wrapped[NSIG]; /* the program's action, for a signal whose handler is run_handler */
} actions;

/* Unwinders recognize a signal frame by these two instructions. They look up the byte before them, which must not be in a
 * function. */
void return_from_signal(void);
__asm__(".text\n"
        "nop\n"
        "return_from_signal: mov $15, %rax\n"
        "syscall");

void catch_signal(int signal, void (*function)(int, siginfo_t *, void *), unsigned long flags) {
	struct action a = {(void *)function, SA_SIGINFO | HAS_RESTORER | flags, return_from_signal, ~BIT(SIGSYS)};
	raw(SYS_rt_sigaction, signal, &a, NULL, sizeof a.mask);
}

uint64_t caught_signals(void) {
	return actions.caught;
}
uint64_t restarting_signals(void) {
	return actions.restarting;
}

static void assign(_Atomic uint64_t *set, int signal, bool member) {
	if (member) {
		*set |= BIT(signal);
	} else {
		*set &= ~BIT(signal);
	}
}

/* name_sender makes a signal from this rank come from the program's process. pthread_cancel relies on that. */
static void name_sender(siginfo_t *info) {
	if ((info->si_code == SI_USER || info->si_code == SI_TKILL) && info->si_pid == raw(SYS_getpid, 0)) {
		info->si_pid = program_id();
	}
}

static void publish(int signal, const struct action *a) {
	assign(&actions.caught, signal, a->function != (void *)SIG_DFL && a->function != (void *)SIG_IGN);
	assign(&actions.restarting, signal, a->flags & SA_RESTART);
	BROADCAST(rpc_syscall, SYS_rt_sigaction, signal, (long)a, 0, sizeof a->mask);
}

static void run_handler(int signal, siginfo_t *info, void *context) {
	struct action a = actions.wrapped[signal];
	if (name_sender(info), a.flags & SA_RESETHAND) {
		uint64_t mask;
		raw(SYS_rt_sigprocmask, SIG_SETMASK, &(uint64_t){~BIT(SIGSYS)}, &mask, sizeof mask);
		publish(signal, &(struct action){0});
		set_mask(mask);
	}
	((void (*)(int, siginfo_t *, void *))a.function)(signal, info, context);
}

long on_sigaction(struct trap *t) {
	unsigned signal = (unsigned)t->args[0];
	const struct action *given = (struct action *)t->args[1];
	if (signal >= NSIG) {
		return -EINVAL;
	}
	struct action a = given ? *given : (struct action){0}, old = {0}, wrapped = actions.wrapped[signal];
	if (a.function != (void *)SIG_DFL && a.function != (void *)SIG_IGN && a.flags & (SA_SIGINFO | SA_RESETHAND)) {
		actions.wrapped[signal] = a;
		a.function = run_handler, a.flags |= SA_SIGINFO;
	}
	a.mask &= ~BIT(SIGSYS);
	long result = signal == SIGSYS ? 0 : raw(SYS_rt_sigaction, signal, given ? &a : NULL, &old, t->args[3]);
	if (result == 0 && given && signal != SIGSYS) {
		publish((int)signal, &a);
	}
	if (result == 0 && t->args[2]) {
		*(struct action *)t->args[2] = old.function == run_handler ? wrapped : old;
	}
	return result;
}

long on_sigprocmask(struct trap *t) {
	const uint64_t *set = (uint64_t *)t->args[1];
	uint64_t old = *t->mask;
	int how = (int)t->args[0];
	if (t->args[3] != sizeof old || (set && how != SIG_BLOCK && how != SIG_UNBLOCK && how != SIG_SETMASK)) {
		return -EINVAL;
	}
	if (set) {
		*t->mask = (how == SIG_BLOCK     ? old | *set
		            : how == SIG_UNBLOCK ? old & ~*set
		                                 : *set) &
		           ~(BIT(SIGSYS) | BIT(SIGKILL) | BIT(SIGSTOP));
	}
	if (t->args[2]) {
		*(uint64_t *)t->args[2] = old;
	}
	thread_takes(~*t->mask);
	return 0;
}

long on_sigpending(struct trap *t) {
	uint64_t own, process;
	raw(SYS_rt_sigpending, &own, sizeof own);
	CALL(0, rpc_syscall, SYS_rt_sigpending, (long)&process, sizeof process);
	*(uint64_t *)t->args[0] = (own | process) & *t->mask;
	return 0;
}

long on_sigsuspend(struct trap *t) {
	uint64_t mask = *(uint64_t *)t->args[0] & ~BIT(SIGSYS);
	thread_takes(~mask);
	long result = raw(SYS_rt_sigsuspend, &mask, t->args[1]);
	thread_takes(~*t->mask);
	return result;
}

long on_sigtimedwait(struct trap *t) {
	thread_takes(~*t->mask | *(uint64_t *)t->args[0]);
	long result = run_interruptibly(t);
	thread_takes(~*t->mask);
	if (result > 0 && t->args[1]) {
		name_sender((siginfo_t *)t->args[1]);
	}
	return result;
}

static long signal_thread(struct rpc *call) {
	return raw(SYS_tgkill, raw(SYS_getpid, 0), call->args[0], call->args[1]);
}

long on_tkill(struct trap *t) {
	long id = (int)t->args[0];
	if ((int)t->args[1] == SIGSYS) {
		refuse("it sends SIGSYS, which dmalloc needs for itself");
	}
	return CALL(rank_of(id), signal_thread, kernel_id(id), t->args[1]);
}

long on_tgkill(struct trap *t) {
	if ((int)t->args[0] != program_id()) {
		return CALL(0, rpc_syscall, SYS_tgkill, t->args[0], t->args[1], t->args[2]);
	}
	return on_tkill(&(struct trap){.args = {t->args[1], t->args[2]}});
}

static long find_taker(struct rpc *call) {
	return thread_taking((int)call->args[0]);
}

/* The kernel does not let a thread send the codes that are its own. */
static long deliver(struct rpc *call) {
	siginfo_t info = {0};
	memcpy(&info, &call->args[1], INFO_WORDS * sizeof(long));
	info.si_code = info.si_code < 0 ? info.si_code : SI_QUEUE;
	return raw(SYS_rt_tgsigqueueinfo, raw(SYS_getpid, 0), call->args[0], info.si_signo, &info);
}

void forward_signals(void) {
	uint64_t pending;
	raw(SYS_rt_sigpending, &pending, sizeof pending);
	for (int signal = 1; pending && signal <= 64; signal++) {
		for (int to = 1; pending & BIT(signal) && to < ranks && !thread_taking(signal); to++) {
			siginfo_t info;
			struct rpc call = {.function = deliver, .args = {CALL(to, find_taker, signal)}};
			if (call.args[0] &&
			    raw(SYS_rt_sigtimedwait, &(uint64_t){BIT(signal)}, &info, &(struct timespec){0}, sizeof pending) == signal) {
				memcpy(&call.args[1], &info, INFO_WORDS * sizeof(long));
				if (rpc_call(to, &call)) { /* the thread has just ended */
					raw(SYS_kill, program_id(), signal);
				}
			}
		}
	}
}
