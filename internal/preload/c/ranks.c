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
		if (rank && count && atoi(rank) >= 0 && atoi(rank) < atoi(count)) {
			return atoi(which ? count : rank);
		}
	}
	return otherwise;
}

int rank_number(void) {
	return from_launcher(0, 0);
}
int rank_count(void) {
	return from_launcher(1, 1);
}

void warn_of_exited_rank(const void *barrier, uint32_t parties) {
	static _Atomic bool warned;
	const char *path = secure_getenv("DMALLOC_EXITED");
	char text[16] = "";
	long fd = path && !warned && parties >= (uint32_t)rank_count() ? raw(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC) : -1;
	if (fd < 0) {
		return;
	}
	if (raw(SYS_read, fd, text, sizeof text - 1) > 0 && !atomic_exchange(&warned, true)) {
		print_line(
			STDERR_FILENO,
			"rank %d is waiting at the barrier at %p, but rank %s has exited; every rank must reach a barrier, or the others wait forever",
			rank_number(), barrier, text);
	}
	close_fd((int)fd);
}
