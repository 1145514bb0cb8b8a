/* Reads the environment variables that a launcher gives to each rank. */
#include "ranks.h"

enum variable { RANK, RANK_COUNT };

/* The first launcher whose variables are valid counts. */
static const char *const variables[][2] = {
	{"DMALLOC_RANK", "DMALLOC_RANKS"},
	{"OMPI_COMM_WORLD_RANK", "OMPI_COMM_WORLD_SIZE"},
	{"PMI_RANK", "PMI_SIZE"},
	{"SLURM_PROCID", "SLURM_STEP_NUM_TASKS"},
};

static int from_launcher(enum variable which, int otherwise) {
	for (size_t i = 0; i < sizeof variables / sizeof *variables; i++) {
		const char *rank = getenv(variables[i][RANK]);
		const char *count = getenv(variables[i][RANK_COUNT]);
		bool valid = rank && count && atoi(rank) >= 0 && atoi(rank) < atoi(count);
		if (valid) {
			return atoi(which == RANK ? rank : count);
		}
	}
	return otherwise;
}

int rank_number(void) {
	return from_launcher(RANK, 0);
}

int rank_count(void) {
	return from_launcher(RANK_COUNT, 1);
}

void warn_of_exited_rank(const void *barrier, uint32_t parties) {
	static _Atomic bool warned;
	const char *path = secure_getenv("DMALLOC_EXITED");
	if (!path || warned || parties < (uint32_t)rank_count()) {
		return;
	}
	long fd = raw(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC);
	if (fd < 0) {
		return;
	}

	char exited[16] = "";
	long length = raw(SYS_read, fd, exited, sizeof exited - 1);
	if (length > 0 && !atomic_exchange(&warned, true)) {
		print_line(STDERR_FILENO,
		           "rank %d is waiting at the barrier at %p, but rank %s has exited; "
		           "every rank must reach a barrier, or the others wait forever",
		           rank_number(), barrier, exited);
	}
	close_fd((int)fd);
}
