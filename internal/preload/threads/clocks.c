#include "clocks.h"
#include "rpc.h"
#include "thread.h"
#include "waiting.h"

#include <elf.h>
#include <sys/resource.h>
#include <sys/times.h>

enum { SAMPLES = 3, TICK = 10 * 1000 * 1000 /* the unit of times, in nanoseconds */ };

static int64_t offsets[CLOCK_BOOTTIME + 1]; /* what a clock of rank 0 is ahead of this machine's */

static int64_t offset_of(clockid_t clock) {
	return (size_t)clock < COUNT(offsets) ? offsets[clock] : 0;
}

static struct timespec shifted(struct timespec t, int64_t by) {
	int64_t nanoseconds = t.tv_nsec + by % SECOND + SECOND;
	if (__builtin_add_overflow(t.tv_sec, by / SECOND + nanoseconds / SECOND - 1, &t.tv_sec)) {
		return (struct timespec){INT64_MAX, 0};
	}
	return t.tv_sec < 0 ? (struct timespec){0} : (struct timespec){t.tv_sec, nanoseconds % SECOND};
}

static long read_clock(struct rpc *call) {
	struct timespec now;
	long result = raw(SYS_clock_gettime, call->args[0], &now);
	return result ?: now.tv_sec * SECOND + now.tv_nsec;
}

/* Each sample limits the offset from both sides. If the limits allow 0, as they do on one machine, that is the offset. */
void clocks_synchronize(void) {
	static const clockid_t clocks[] = {CLOCK_MONOTONIC, CLOCK_MONOTONIC_RAW, CLOCK_BOOTTIME};
	for (const clockid_t *clock = clocks; clock < clocks + COUNT(clocks); clock++) {
		int64_t low = INT64_MIN, high = INT64_MAX;
		for (int i = 0; i < SAMPLES; i++) {
			int64_t before = CALL(rank, read_clock, *clock), theirs = CALL(0, read_clock, *clock),
					after = CALL(rank, read_clock, *clock);
			low = theirs - after > low ? theirs - after : low;
			high = theirs - before < high ? theirs - before : high;
		}
		offsets[*clock] = low <= 0 && high >= 0 ? 0 : low + (high - low) / 2;
	}
	offsets[CLOCK_MONOTONIC_COARSE] = offsets[CLOCK_MONOTONIC];
}

struct timespec local_deadline(clockid_t clock, const struct timespec *at) {
	bool valid = at->tv_sec >= 0 && at->tv_nsec >= 0 && at->tv_nsec < SECOND;
	return valid ? shifted(*at, -offset_of(clock)) : *at;
}

int64_t cpu_time(void) {
	return CALL(rank, read_clock, CLOCK_PROCESS_CPUTIME_ID) + BROADCAST(read_clock, CLOCK_PROCESS_CPUTIME_ID);
}

/* The ID of a CPU-time clock is negative. It has the complement of a process or thread ID above three bits, of which 4 means a
 * thread. */
static int64_t read_cpu_clock(clockid_t clock) {
	long id = (long)(~(unsigned)clock >> 3);
	if (clock == CLOCK_PROCESS_CPUTIME_ID || (!(clock & 4) && (id == 0 || id == program_id()))) {
		return cpu_time();
	}
	return CALL(id ? rank_of(id) : rank, read_clock, (clockid_t)(~(unsigned)kernel_id(id) << 3) | (clock & 7));
}

static bool is_cpu_clock(clockid_t clock) {
	return clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID;
}

long on_clock_getres(struct trap *t) {
	return raw(SYS_clock_getres, is_cpu_clock((clockid_t)t->args[0]) ? CLOCK_PROCESS_CPUTIME_ID : t->args[0], t->args[1]);
}

long on_clock_gettime(struct trap *t) {
	clockid_t clock = (clockid_t)t->args[0];
	int64_t now = is_cpu_clock(clock) ? read_cpu_clock(clock) : CALL(rank, read_clock, clock);
	if (now < 0) {
		return now;
	}
	*(struct timespec *)t->args[1] = shifted((struct timespec){now / SECOND, now % SECOND}, offset_of(clock));
	return 0;
}

long on_clock_nanosleep(struct trap *t) {
	struct timespec at;
	if (is_cpu_clock((clockid_t)t->args[0])) {
		refuse("it sleeps on a CPU-time clock");
	}
	if (t->args[1] & TIMER_ABSTIME && t->args[2]) {
		at = local_deadline((clockid_t)t->args[0], (struct timespec *)t->args[2]);
		t->args[2] = (long)&at;
	}
	return run_interruptibly(t);
}

/* The result is the user time in microseconds, or with args[0] the system time. */
static long read_usage(struct rpc *call) {
	struct rusage usage;
	raw(SYS_getrusage, RUSAGE_SELF, &usage);
	struct timeval t = call->args[0] ? usage.ru_stime : usage.ru_utime;
	return t.tv_sec * 1000000 + t.tv_usec;
}

static long total_usage(bool system) {
	return CALL(rank, read_usage, system) + BROADCAST(read_usage, system);
}

long on_getrusage(struct trap *t) {
	if ((int)t->args[0] == RUSAGE_THREAD) {
		return run_here(t);
	}
	struct rusage *usage = (struct rusage *)t->args[1];
	long result = CALL(0, rpc_syscall, SYS_getrusage, t->args[0], (long)usage);
	if (result == 0 && (int)t->args[0] == RUSAGE_SELF) {
		long user = total_usage(false), system = total_usage(true);
		usage->ru_utime = (struct timeval){user / 1000000, user % 1000000};
		usage->ru_stime = (struct timeval){system / 1000000, system % 1000000};
	}
	return result;
}

long on_times(struct trap *t) {
	if (t->args[0]) {
		*(struct tms *)t->args[0] =
			(struct tms){.tms_utime = total_usage(false) * 1000 / TICK, .tms_stime = total_usage(true) * 1000 / TICK};
	}
	return CALL(0, rpc_syscall, SYS_times);
}

/* This is the vDSO's clock_gettime on the other ranks. A CPU-time clock needs calls between ranks, and so blocked signals. */
static long fast_clock_gettime(clockid_t clock, struct timespec *now) {
	uint64_t mask;
	bool remote = is_cpu_clock(clock);
	if (remote) {
		raw(SYS_rt_sigprocmask, SIG_SETMASK, &(uint64_t){~BIT(SIGSYS)}, &mask, sizeof mask);
	}
	long result = on_clock_gettime(&(struct trap){.args = {clock, (long)now}});
	if (remote) {
		set_mask(mask);
	}
	return result;
}

static void redirect(unsigned char *code, const char *name) {
	static const struct {
		const char *name;
		uint32_t number;
	} calls[] = {{"gettimeofday", SYS_gettimeofday},
	             {"time", SYS_time},
	             {"getcpu", SYS_getcpu},
	             {"clock_getres", SYS_clock_getres},
	             {"getrandom", SYS_getrandom}};
	memcpy(code, "\x48\xc7\xc0\xda\xff\xff\xff\xc3", 8); /* mov $-ENOSYS, %rax; ret */
	for (size_t i = 0; i < COUNT(calls); i++) {
		if (strcmp(name, calls[i].name) == 0) {
			memcpy(code, "\xb8....\x0f\x05\xc3", 8); /* mov $NUMBER, %eax; syscall; ret */
			memcpy(code + 1, &calls[i].number, 4);
		}
	}
	if (strcmp(name, "clock_gettime") == 0) {
		memcpy(code, "\x48\xb8........\xff\xe0", 12); /* mov $ADDRESS, %rax; jmp *%rax */
		memcpy(code + 2, &(uintptr_t){(uintptr_t)fast_clock_gettime}, 8);
	}
}

/* Each function has two names, of which the weak one lacks the prefix __vdso_. The image is linked at address 0. */
void redirect_vdso(char *image) {
	const Elf64_Ehdr *header = (Elf64_Ehdr *)image;
	const Elf64_Shdr *sections = (Elf64_Shdr *)(image + header->e_shoff);
	for (const Elf64_Shdr *table = sections; table < sections + header->e_shnum; table++) {
		for (size_t at = 0; table->sh_type == SHT_DYNSYM && at < table->sh_size; at += sizeof(Elf64_Sym)) {
			const Elf64_Sym *s = (Elf64_Sym *)(image + table->sh_offset + at);
			if (s->st_info == ELF64_ST_INFO(STB_GLOBAL, STT_FUNC)) {
				redirect((unsigned char *)image + s->st_value,
				         image + sections[table->sh_link].sh_offset + s->st_name + strlen("__vdso_"));
			}
		}
	}
}
