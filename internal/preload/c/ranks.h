/* The rank of this process in a parallel program, from the variables of `dmalloc run -n`, mpirun or srun. */
#pragma once
#include "base.h"

int rank_number(void), rank_count(void);
