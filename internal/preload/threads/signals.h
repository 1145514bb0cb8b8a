/* Signals. Their actions are the same on all ranks. Signals from outside the program arrive at rank 0. SIGSYS belongs to the
 * library, so the program can neither block nor catch it. */
#pragma once
#include "trap.h"

typedef void signal_handler(int signal, siginfo_t *info, void *context);

/* catch_signal installs a handler of the library, on this rank only. It runs with all signals blocked, except SIGSYS. */
void catch_signal(int signal, signal_handler *function, unsigned long flags);

/* caught_signals returns the signals for which the program has a handler. */
uint64_t caught_signals(void);

/* restarting_signals returns the signals whose action has SA_RESTART. */
uint64_t restarting_signals(void);

/* forward_signals passes the pending signals that no thread of rank 0 takes to a thread on another rank. The dispatcher of rank 0
 * calls it periodically. */
void forward_signals(void);

handler on_sigaction, on_sigprocmask, on_sigpending, on_sigsuspend, on_sigtimedwait, on_tgkill, on_tkill;
