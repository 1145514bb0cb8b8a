/* Signals. Their actions are the same on all ranks. Signals from outside the program arrive at rank 0. SIGSYS belongs to the
 * library, so the program can neither block nor catch it. */
#pragma once
#include "trap.h"

typedef void signal_handler(int signal, siginfo_t *info, void *context);

/* catch_signal installs a handler of the library, on this rank only. It runs with all signals blocked, except SIGSYS. */
void catch_signal(int signal, signal_handler *function, unsigned long flags);

/* deliver changes the context of a thread, so that it continues in the program's handler for a signal. mask is the thread's mask
 * when the signal came. */
void deliver(ucontext_t *context, const struct delivery *delivery, uint64_t mask);

handler on_sigaction, on_sigreturn, on_sigprocmask, on_sigpending, on_sigsuspend, on_sigtimedwait, on_tgkill, on_tkill;

/* on_kill is for kill and rt_sigqueueinfo. */
handler on_kill;
