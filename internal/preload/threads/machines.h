/* The ranks' machines: their processors, and whether they can run the same code. */
#pragma once
#include "trap.h"

void machine_describe(void);      /* on every rank, before the program's memory moves */
void machines_compare(void);      /* on rank 0, after all ranks have described theirs; it ends the program if they differ */
void machine_check_library(void); /* on the other ranks, after rank 0 has described its own */

handler on_sched_getaffinity;
