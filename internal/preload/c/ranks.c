#include "ranks.h"

static const char *const variables[][2] = {
	{"DMALLOC_RANK", "DMALLOC_RANKS"},
	{"OMPI_COMM_WORLD_RANK", "OMPI_COMM_WORLD_SIZE"},
	{"PMI_RANK", "PMI_SIZE"},
	{"SLURM_PROCID", "SLURM_STEP_NUM_TASKS"},
};

static int from_launcher(int which, int otherwise) {
	for (size_t i = 0; i < sizeof variables / sizeof *variables; i++) {
		const char *rank = getenv(variables[i][0]), *count = getenv(variables[i][1]);
		if (rank && count && atoi(rank) >= 0 && atoi(rank) < atoi(count))
			return atoi(which ? count : rank);
	}
	return otherwise;
}

int rank_number(void) { return from_launcher(0, 0); }
int rank_count(void) { return from_launcher(1, 1); }
