/* The ranks' machines: their processors, and whether they can run the same code. */
#pragma once
#include "trap.h"

/* machine_describe publishes the description of this rank's machine. Every rank calls it before the program's memory moves. */
void machine_describe(void);

/* machine_check_library ends the program unless this rank has the same build of the library as rank 0, which must have described
 * its machine. */
void machine_check_library(void);

/* machines_compare ends the program if the processors differ, and otherwise counts them. Rank 0 calls it after all ranks have
 * described their machines. */
void machines_compare(void);

/* machine_processors returns the number of processors that a rank may use, which is at least 1. */
unsigned machine_processors(int of_rank);

/* machines_overlap reports whether two ranks may use the same processor. */
bool machines_overlap(void);

handler on_getcpu, on_sched_getaffinity;
