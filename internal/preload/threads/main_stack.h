/* The main thread's stack. It cannot grow on demand once it is in the heap, so it always has the full size of its limit. */
#pragma once
#include "job.h"

/* main_stack_start returns the start of a stack with this end. The addresses from floor on are free. Rank 0 calls it before the
 * program's memory moves. */
char *main_stack_start(char *floor, char *end, int prot);

/* main_stack_follow_limit enlarges the stack if the program has raised RLIMIT_STACK. */
void main_stack_follow_limit(void);
