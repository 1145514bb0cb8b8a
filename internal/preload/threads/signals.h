/* Signals. Their actions are the same on all ranks. Those from outside arrive at rank 0. SIGSYS belongs to the library, so the
 * program can neither block nor catch it. */
#pragma once
#include "trap.h"

/* The kernel's form of struct sigaction. */
struct action {
	void *function;
	unsigned long flags;
	void (*restorer)(void);
	uint64_t mask;
};

void catch_signal(int signal, void (*function)(int, siginfo_t *, void *),
                  unsigned long flags); /* on this rank, for the library */

uint64_t caught_signals(void), restarting_signals(void); /* those with a handler, and those among them with SA_RESTART */

/* forward_signals passes the signals that no thread of rank 0 takes to a thread on another rank. Rank 0 calls it periodically. */
void forward_signals(void);

handler on_sigaction, on_sigprocmask, on_sigpending, on_sigsuspend, on_sigtimedwait, on_tgkill, on_tkill;
