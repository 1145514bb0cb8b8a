#include "machines.h"

#include <cpuid.h>
#include <elf.h>
#include <sched.h>
#include <sys/sysinfo.h>

enum { EBX, ECX };

/* A program tests for these once, on any rank, and then uses them on all. */
static const struct feature {
	const char *name;
	unsigned leaf, in, bit;
} features[] = {
	{"sse3", 1, ECX, 0},
	{"pclmulqdq", 1, ECX, 1},
	{"ssse3", 1, ECX, 9},
	{"fma", 1, ECX, 12},
	{"cx16", 1, ECX, 13},
	{"sse4_1", 1, ECX, 19},
	{"sse4_2", 1, ECX, 20},
	{"movbe", 1, ECX, 22},
	{"popcnt", 1, ECX, 23},
	{"aes", 1, ECX, 25},
	{"xsave", 1, ECX, 27},
	{"avx", 1, ECX, 28},
	{"f16c", 1, ECX, 29},
	{"rdrand", 1, ECX, 30},
	{"bmi1", 7, EBX, 3},
	{"avx2", 7, EBX, 5},
	{"bmi2", 7, EBX, 8},
	{"rtm", 7, EBX, 11},
	{"avx512f", 7, EBX, 16},
	{"avx512dq", 7, EBX, 17},
	{"rdseed", 7, EBX, 18},
	{"adx", 7, EBX, 19},
	{"avx512ifma", 7, EBX, 21},
	{"avx512cd", 7, EBX, 28},
	{"sha_ni", 7, EBX, 29},
	{"avx512bw", 7, EBX, 30},
	{"avx512vl", 7, EBX, 31},
	{"avx512vbmi", 7, ECX, 1},
	{"avx512_vbmi2", 7, ECX, 6},
	{"gfni", 7, ECX, 8},
	{"vaes", 7, ECX, 9},
	{"vpclmulqdq", 7, ECX, 10},
	{"avx512_vnni", 7, ECX, 11},
	{"avx512_bitalg", 7, ECX, 12},
	{"avx512_vpopcntdq", 7, ECX, 14},
};

static SHARED struct {
	PAGED unsigned processors;
	struct machine {
		char boot[40]; /* the same for ranks on one machine */
		uint64_t features, library;
		cpu_set_t processors;
	} of[MAX_RANKS];
} machines;

extern const Elf64_Ehdr __ehdr_start __attribute__((visibility("hidden")));

static uint64_t hash_library(void) {
	const Elf64_Phdr *segments = (const Elf64_Phdr *)((const char *)&__ehdr_start + __ehdr_start.e_phoff);
	uint64_t hash = 0;
	for (const Elf64_Phdr *s = segments; s < segments + __ehdr_start.e_phnum; s++) {
		for (size_t i = 0; s->p_type == PT_LOAD && !(s->p_flags & PF_W) && i < s->p_filesz; i++) {
			hash = (hash ^ ((const unsigned char *)s->p_vaddr)[i]) * 0x100000001b3;
		}
	}
	return hash;
}

void machine_describe(void) {
	struct machine m = {.library = hash_library()};
	unsigned registers[8][2] = {0}, unused;
	__get_cpuid_count(1, 0, &unused, &registers[1][EBX], &registers[1][ECX], &unused);
	__get_cpuid_count(7, 0, &unused, &registers[7][EBX], &registers[7][ECX], &unused);
	for (size_t i = 0; i < COUNT(features); i++) {
		m.features |= (uint64_t)(registers[features[i].leaf][features[i].in] >> features[i].bit & 1) << i;
	}
	long fd = raw(SYS_open, "/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
	raw(SYS_read, fd, m.boot, sizeof m.boot - 1);
	raw(SYS_close, fd);
	raw(SYS_sched_getaffinity, 0, sizeof m.processors, &m.processors);
	machines.of[rank] = m;
}

void machine_check_library(void) {
	if (machines.of[rank].library != machines.of[0].library) {
		refuse(
			"the hosts of rank 0 and rank %d have different builds of dmalloc's library; install the same dmalloc package on both",
			rank);
	}
}

/* is_counted reports whether an earlier rank on the same machine can use a processor. */
static bool is_counted(const struct machine *m, unsigned processor) {
	for (const struct machine *other = machines.of; other < m; other++) {
		if (CPU_ISSET(processor, &other->processors) && strcmp(other->boot, m->boot) == 0) {
			return true;
		}
	}
	return false;
}

void machines_compare(void) {
	unsigned total = 0;
	for (int i = 0; i < ranks; i++) {
		const struct machine *m = &machines.of[i];
		uint64_t differing = m->features ^ machines.of[0].features;
		if (differing) {
			refuse(
				"the processors of rank 0 and rank %d differ in the feature %s; choose nodes with the same kind of processor with --node",
				i, features[__builtin_ctzl(differing)].name);
		}
		for (unsigned processor = 0; processor < CPU_SETSIZE; processor++) {
			total += CPU_ISSET(processor, &m->processors) && !is_counted(m, processor);
		}
	}
	machines.processors = total < (unsigned)ranks ? (unsigned)ranks : total < CPU_SETSIZE ? total : CPU_SETSIZE;
}

long on_sched_getaffinity(struct trap *t) {
	size_t size = ROUND(machines.processors, 64) / 8;
	unsigned char *set = (unsigned char *)t->args[2];
	if ((unsigned)t->args[1] < size || t->args[1] % 8) {
		return -EINVAL;
	}
	memset(set, 0, size);
	for (unsigned i = 0; i < machines.processors; i++) {
		set[i / 8] |= (unsigned char)(1 << i % 8);
	}
	return (long)size;
}

/* The C library would read these from /sys. */
long program_sysconf(int name) __asm__("__sysconf");
PUBLIC long sysconf(int name) {
	return name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF ? machines.processors : program_sysconf(name);
}
PUBLIC int get_nprocs(void) {
	return (int)machines.processors;
}
PUBLIC int get_nprocs_conf(void) {
	return (int)machines.processors;
}
