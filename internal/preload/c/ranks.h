/* The rank of this process in a parallel program, from the variables of `dmalloc run -n`, mpirun or srun. */
#pragma once
#include "base.h"

int rank_number(void); /* 0 without a launcher */
int rank_count(void);  /* 1 without a launcher */

/* A thread that has waited at a barrier for a second calls this. It prints one line if the launcher says that a
 * rank has exited. */
void warn_of_exited_rank(const void *barrier, uint32_t parties);
