/* Compares the ranks' machines, and presents their processors to the program as those of one machine. */
#include "machines.h"

#include <cpuid.h>
#include <sched.h>
#include <sys/sysinfo.h>

/* The leaves of the instruction CPUID that report features, and the registers in which they do. */
enum { BASIC = 1, EXTENDED = 7, LEAVES };
enum { EBX, ECX, REGISTERS };

/* A program tests for these once, on any rank, and then uses them on all. */
static const struct feature {
	const char *name;
	unsigned leaf;
	unsigned in; /* the register */
	unsigned bit;
} features[] = {
	{"sse3", BASIC, ECX, 0},
	{"pclmulqdq", BASIC, ECX, 1},
	{"ssse3", BASIC, ECX, 9},
	{"fma", BASIC, ECX, 12},
	{"cx16", BASIC, ECX, 13},
	{"sse4_1", BASIC, ECX, 19},
	{"sse4_2", BASIC, ECX, 20},
	{"movbe", BASIC, ECX, 22},
	{"popcnt", BASIC, ECX, 23},
	{"aes", BASIC, ECX, 25},
	{"xsave", BASIC, ECX, 27},
	{"avx", BASIC, ECX, 28},
	{"f16c", BASIC, ECX, 29},
	{"rdrand", BASIC, ECX, 30},
	{"bmi1", EXTENDED, EBX, 3},
	{"avx2", EXTENDED, EBX, 5},
	{"bmi2", EXTENDED, EBX, 8},
	{"rtm", EXTENDED, EBX, 11},
	{"avx512f", EXTENDED, EBX, 16},
	{"avx512dq", EXTENDED, EBX, 17},
	{"rdseed", EXTENDED, EBX, 18},
	{"adx", EXTENDED, EBX, 19},
	{"avx512ifma", EXTENDED, EBX, 21},
	{"avx512cd", EXTENDED, EBX, 28},
	{"sha_ni", EXTENDED, EBX, 29},
	{"avx512bw", EXTENDED, EBX, 30},
	{"avx512vl", EXTENDED, EBX, 31},
	{"avx512vbmi", EXTENDED, ECX, 1},
	{"avx512_vbmi2", EXTENDED, ECX, 6},
	{"gfni", EXTENDED, ECX, 8},
	{"vaes", EXTENDED, ECX, 9},
	{"vpclmulqdq", EXTENDED, ECX, 10},
	{"avx512_vnni", EXTENDED, ECX, 11},
	{"avx512_bitalg", EXTENDED, ECX, 12},
	{"avx512_vpopcntdq", EXTENDED, ECX, 14},
};
_Static_assert(COUNT(features) <= 64, "a machine has a bit for each feature");

struct machine {
	char boot_id[40];     /* the same for ranks on one machine */
	uint64_t features;    /* a bit for each element of features */
	uint64_t library;     /* the hash of the library's code */
	cpu_set_t processors; /* those on which the rank may run */
	unsigned first;       /* the program's number for the first of them, modulo the total */
};

static SHARED struct {
	PAGED unsigned processors; /* the number that the program sees */
	struct machine of[MAX_RANKS];
} machines;

/* hash_library hashes the segments that are not writable, in the manner of FNV-1a. */
static uint64_t hash_library(void) {
	const uint64_t fnv_prime = 0x100000001b3;
	const Elf64_Phdr *segments = library_segments();

	uint64_t hash = 0;
	for (const Elf64_Phdr *segment = segments; segment < segments + __ehdr_start.e_phnum; segment++) {
		if (segment->p_type != PT_LOAD || (segment->p_flags & PF_W)) {
			continue;
		}
		const unsigned char *bytes = (const unsigned char *)segment->p_vaddr;
		for (size_t i = 0; i < segment->p_filesz; i++) {
			hash = (hash ^ bytes[i]) * fnv_prime;
		}
	}
	return hash;
}

static uint64_t read_features(void) {
	unsigned registers[LEAVES][REGISTERS] = {0};
	unsigned unused;
	__get_cpuid_count(BASIC, 0, &unused, &registers[BASIC][EBX], &registers[BASIC][ECX], &unused);
	__get_cpuid_count(EXTENDED, 0, &unused, &registers[EXTENDED][EBX], &registers[EXTENDED][ECX], &unused);

	uint64_t all = 0;
	for (size_t i = 0; i < COUNT(features); i++) {
		const struct feature *feature = &features[i];
		uint64_t present = (registers[feature->leaf][feature->in] >> feature->bit) & 1;
		all |= present << i;
	}
	return all;
}

void machine_describe(void) {
	struct machine machine = {.library = hash_library(), .features = read_features()};

	long fd = raw(SYS_open, "/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
	raw(SYS_read, fd, machine.boot_id, sizeof machine.boot_id - 1);
	raw(SYS_close, fd);

	raw(SYS_sched_getaffinity, 0, sizeof machine.processors, &machine.processors);
	machines.of[rank] = machine;
}

/* Ranks call each other's functions by address, so their code must be identical. */
void machine_check_library(void) {
	if (machines.of[rank].library != machines.of[0].library) {
		refuse("the hosts of rank 0 and rank %d have different builds of dmalloc's library; "
		       "install the same dmalloc package on both",
		       rank);
	}
}

static void check_features(int other_rank) {
	uint64_t differing = machines.of[other_rank].features ^ machines.of[0].features;
	if (differing) {
		const struct feature *first = &features[__builtin_ctzl(differing)];
		refuse("the processors of rank 0 and rank %d differ in the feature %s; "
		       "choose nodes with the same kind of processor with --node",
		       other_rank, first->name);
	}
}

/* is_counted reports whether an earlier rank on the same machine can use a processor. */
static bool is_counted(const struct machine *machine, unsigned processor) {
	for (const struct machine *earlier = machines.of; earlier < machine; earlier++) {
		if (CPU_ISSET(processor, &earlier->processors) && strcmp(earlier->boot_id, machine->boot_id) == 0) {
			return true;
		}
	}
	return false;
}

static unsigned count_new_processors(const struct machine *machine) {
	unsigned count = 0;
	for (unsigned processor = 0; processor < CPU_SETSIZE; processor++) {
		if (CPU_ISSET(processor, &machine->processors) && !is_counted(machine, processor)) {
			count++;
		}
	}
	return count;
}

unsigned machine_processors(int of_rank) {
	unsigned count = 0;
	for (unsigned processor = 0; processor < CPU_SETSIZE; processor++) {
		if (CPU_ISSET(processor, &machines.of[of_rank].processors)) {
			count++;
		}
	}
	return count ?: 1;
}

bool machines_overlap(void) {
	for (int i = 0; i < ranks; i++) {
		if (count_new_processors(&machines.of[i]) < machine_processors(i)) {
			return true;
		}
	}
	return false;
}

void machines_compare(void) {
	unsigned total = 0;
	for (int i = 0; i < ranks; i++) {
		check_features(i);
		machines.of[i].first = i == 0 ? 0 : machines.of[i - 1].first + machine_processors(i - 1);
		total += count_new_processors(&machines.of[i]);
	}

	/* A program that starts a thread for each processor should reach every rank. */
	if (total < (unsigned)ranks) {
		total = (unsigned)ranks;
	}
	if (total > CPU_SETSIZE) {
		total = CPU_SETSIZE;
	}
	machines.processors = total;
}

/* Every thread appears to be allowed on all processors, which are numbered from 0. */
long on_sched_getaffinity(struct trap *t) {
	unsigned capacity = (unsigned)t->args[1];
	unsigned char *set = (unsigned char *)t->args[2];

	/* Like the kernel, this works in whole 64-bit words, and returns the number of bytes that it has written. */
	size_t size = ROUND(machines.processors, 64) / 8;
	if (capacity < size || capacity % sizeof(uint64_t) != 0) {
		return -EINVAL;
	}

	memset(set, 0, size);
	for (unsigned i = 0; i < machines.processors; i++) {
		set[i / 8] |= (unsigned char)(1 << (i % 8));
	}
	return (long)size;
}

/* current_processor numbers the processors of each rank consecutively. The kernel's number may exceed the program's count. */
static unsigned current_processor(void) {
	unsigned kernels_number = 0;
	raw(SYS_getcpu, &kernels_number);

	const struct machine *machine = &machines.of[rank];
	unsigned number = machine->first;
	for (unsigned processor = 0; processor < kernels_number; processor++) {
		if (CPU_ISSET(processor, &machine->processors)) {
			number++;
		}
	}
	return number % machines.processors;
}

/* The C library would ask the vDSO for the current processor, and read the number of processors from /sys, so these replace its
 * functions. */

PUBLIC int sched_getcpu(void) {
	return (int)current_processor();
}

PUBLIC int getcpu(unsigned *processor, unsigned *numa_node) {
	if (processor) {
		*processor = current_processor();
	}
	if (numa_node) {
		raw(SYS_getcpu, NULL, numa_node);
	}
	return 0;
}

long on_getcpu(struct trap *t) {
	unsigned *processor = (unsigned *)t->args[0];

	long error = run_here(t); /* this checks the pointers */
	if (!error && processor) {
		*processor = current_processor();
	}
	return error;
}

long program_sysconf(int name) __asm__("__sysconf");

PUBLIC long sysconf(int name) {
	if (name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF) {
		return machines.processors;
	}
	return program_sysconf(name);
}

PUBLIC int get_nprocs(void) {
	return (int)machines.processors;
}

PUBLIC int get_nprocs_conf(void) {
	return (int)machines.processors;
}
