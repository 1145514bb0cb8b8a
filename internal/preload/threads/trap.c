/* Lets a signal end the wait of a trap's handler. The signal may come just before the wait, and must then prevent it. */
#include "trap.h"

__thread struct trap *current_trap;

/* call_unless makes a system call unless a flag is set, and otherwise returns RESTART. A signal could set the flag just after the
 * test, so postpone moves a thread that is between call_begins and call_ends to call_canceled. That includes a call that the
 * kernel is about to restart, for which it has moved the thread back to the instruction syscall. */
long call_unless(const volatile bool *flag, long number, const long *args);
extern const char call_begins[] __attribute__((visibility("hidden")));
extern const char call_ends[] __attribute__((visibility("hidden")));
extern const char call_canceled[] __attribute__((visibility("hidden")));
__asm__(".text\n"
        "call_unless: mov %rdi, %rcx; mov %rsi, %rax; mov %rdx, %r11\n"
        "mov (%r11), %rdi; mov 8(%r11), %rsi; mov 16(%r11), %rdx; mov 24(%r11), %r10; mov 32(%r11), %r8; mov 40(%r11), %r9\n"
        "call_begins: cmpb $0, (%rcx)\n"
        "jne call_canceled\n"
        "syscall\n"
        "call_ends: ret\n"
        "call_canceled: movabs $0x8000000000000001, %rax\n" /* RESTART */
        "ret");

long run_interruptibly(struct trap *t) {
	if (t->interrupted) {
		return RESTART;
	}

	set_mask(t->wait_mask);
	long result = call_unless(&t->interrupted, t->number, t->args);
	set_mask(ALL_SIGNALS);
	return result;
}

bool wait_interruptibly(struct trap *t, long (*wait)(void *), void *argument, long *result) {
	void *escape[5];
	if (__builtin_setjmp(escape)) {
		return false;
	}

	t->escape = escape;
	set_mask(t->wait_mask);
	*result = wait(argument);
	set_mask(ALL_SIGNALS);
	t->escape = NULL;
	return true;
}

bool admit_signals(uint64_t mask) {
	if (mask == ALL_SIGNALS) {
		return false;
	}

	if (!current_trap->interrupted) {
		set_mask(mask);
		set_mask(ALL_SIGNALS);
	}
	return current_trap->interrupted;
}

long interrupted_result(const struct trap *t, bool restartable) {
	if (!t->interrupted) {
		return RESTART; /* no signal handler will run, so the program must not notice the interruption */
	}

	bool restarts = restartable && (t->postponed.action.flags & SA_RESTART);
	return restarts ? RESTART : -EINTR;
}

void postpone(struct trap *t, const struct delivery *delivery, ucontext_t *context) {
	t->postponed = *delivery;
	t->interrupted = true;
	if (t->escape) {
		__builtin_longjmp(t->escape, 1); /* signals stay blocked, as they are in any signal handler of the library */
	}

	*(uint64_t *)&context->uc_sigmask = without_sigsys(ALL_SIGNALS);
	greg_t *instruction = &context->uc_mcontext.gregs[REG_RIP];
	bool before_call = *instruction >= (greg_t)call_begins && *instruction < (greg_t)call_ends;
	if (before_call) {
		*instruction = (greg_t)call_canceled;
	}
}
