/* Gives all ranks the monotonic clocks of rank 0, and adds up their processor times. */
#include "clocks.h"
#include "caller.h"
#include "rpc.h"
#include "thread.h"
#include "waiting.h"

#include <sys/resource.h>
#include <sys/time.h>
#include <sys/times.h>

enum {
	SAMPLES = 3, /* exchanges with rank 0 for each clock */
	MICROSECONDS_PER_SECOND = 1000 * 1000,
	MICROSECONDS_PER_TICK = 10 * 1000, /* the unit of the system call times */
};

/* The ID of a CPU-time clock is negative. Its low bits are the kind of clock, and the rest is the complement of a process ID or a
 * thread ID. The ID 0 means the caller. */
enum { KIND_BITS = 3, KIND_MASK = 7, KIND_THREAD = 4 };

/* For each clock, the nanoseconds by which rank 0 is ahead of this machine. */
static int64_t offsets[CLOCK_BOOTTIME + 1];

static int64_t offset_of(clockid_t clock) {
	return (size_t)clock < COUNT(offsets) ? offsets[clock] : 0;
}

/* shifted adds nanoseconds, which may be negative, to a time. The result stays between 0 and the largest time. */
static struct timespec shifted(struct timespec time, int64_t by) {
	/* Borrowing a second keeps the nanoseconds positive. */
	int64_t nanoseconds = time.tv_nsec + by % SECOND + SECOND;
	int64_t added_seconds = by / SECOND + nanoseconds / SECOND - 1;

	time_t seconds;
	bool overflows = __builtin_add_overflow(time.tv_sec, added_seconds, &seconds);
	if (overflows) {
		return (struct timespec){.tv_sec = INT64_MAX};
	}
	if (seconds < 0) {
		return (struct timespec){0};
	}
	return (struct timespec){.tv_sec = seconds, .tv_nsec = nanoseconds % SECOND};
}

/* read_clock returns the time of one of this rank's clocks in nanoseconds, or a negated error number. */
static long read_clock(struct rpc *call) {
	long clock = call->args[0];

	struct timespec now;
	long error = raw(SYS_clock_gettime, clock, &now);
	if (error) {
		return error;
	}
	return now.tv_sec * SECOND + now.tv_nsec;
}

/* measure_offset reads rank 0's clock between two readings of this rank's, which limits the offset from both sides. */
static int64_t measure_offset(clockid_t clock) {
	int64_t low = INT64_MIN;
	int64_t high = INT64_MAX;
	for (int i = 0; i < SAMPLES; i++) {
		int64_t before = CALL(rank, read_clock, clock);
		int64_t theirs = CALL(0, read_clock, clock);
		int64_t after = CALL(rank, read_clock, clock);
		if (theirs - after > low) {
			low = theirs - after;
		}
		if (theirs - before < high) {
			high = theirs - before;
		}
	}

	/* Ranks on one machine must agree exactly. */
	bool may_be_same_clock = low <= 0 && high >= 0;
	if (may_be_same_clock) {
		return 0;
	}
	return low + (high - low) / 2;
}

void clocks_synchronize(void) {
	static const clockid_t clocks[] = {CLOCK_MONOTONIC, CLOCK_MONOTONIC_RAW, CLOCK_BOOTTIME};
	for (size_t i = 0; i < COUNT(clocks); i++) {
		offsets[clocks[i]] = measure_offset(clocks[i]);
	}
	offsets[CLOCK_MONOTONIC_COARSE] = offsets[CLOCK_MONOTONIC];
}

struct timespec local_deadline(clockid_t clock, const struct timespec *at) {
	/* An invalid time stays invalid, so that the call fails as it would natively. */
	bool valid = at->tv_sec >= 0 && at->tv_nsec >= 0 && at->tv_nsec < SECOND;
	return valid ? shifted(*at, -offset_of(clock)) : *at;
}

/* read_clock_at is read_clock for any rank, and costs one exchange of messages. */
static int64_t read_clock_at(int at, clockid_t clock) {
	struct timespec now;
	long error = SYSCALL_AT(at, SYS_clock_gettime, clock, (long)&now);
	return error ? error : now.tv_sec * SECOND + now.tv_nsec;
}

int64_t cpu_time(void) {
	int64_t total = 0;
	for (int at = 0; at < ranks; at++) {
		total += read_clock_at(at, CLOCK_PROCESS_CPUTIME_ID);
	}
	return total;
}

/* read_cpu_clock sums the program's clock over all ranks, and reads any other on the rank of its thread. */
static int64_t read_cpu_clock(clockid_t clock) {
	if (clock == CLOCK_PROCESS_CPUTIME_ID) {
		return cpu_time();
	}

	long id = (long)(~(unsigned)clock >> KIND_BITS);
	bool of_process = !(clock & KIND_THREAD);
	if (of_process && (id == 0 || id == program_id())) {
		return cpu_time();
	}

	int to = id == 0 ? rank : rank_of(id);
	clockid_t kernel_clock = (clockid_t)(~(unsigned)kernel_id(id) << KIND_BITS) | (clock & KIND_MASK);
	return read_clock_at(to, kernel_clock);
}

long program_time(clockid_t clock, struct timespec *now) {
	int64_t nanoseconds = is_cpu_clock(clock) ? read_cpu_clock(clock) : CALL(rank, read_clock, clock);
	if (nanoseconds < 0) {
		return nanoseconds;
	}

	struct timespec local = {.tv_sec = nanoseconds / SECOND, .tv_nsec = nanoseconds % SECOND};
	*now = shifted(local, offset_of(clock));
	return 0;
}

long on_clock_gettime(struct trap *t) {
	clockid_t clock = (clockid_t)t->args[0];
	struct timespec *now = (struct timespec *)t->args[1];

	return program_time(clock, now);
}

long on_clock_getres(struct trap *t) {
	long clock = t->args[0];
	struct timespec *resolution = (struct timespec *)t->args[1];

	/* This rank's kernel may not know the thread that the clock names. */
	if (is_cpu_clock((clockid_t)clock)) {
		clock = CLOCK_PROCESS_CPUTIME_ID;
	}
	return raw(SYS_clock_getres, clock, resolution);
}

long on_clock_nanosleep(struct trap *t) {
	clockid_t clock = (clockid_t)t->args[0];
	long flags = t->args[1];
	long *time_argument = &t->args[2];

	if (is_cpu_clock(clock)) {
		refuse("it sleeps on a CPU-time clock");
	}

	struct timespec deadline;
	if ((flags & TIMER_ABSTIME) && *time_argument) {
		deadline = local_deadline(clock, (struct timespec *)*time_argument);
		*time_argument = (long)&deadline;
	}
	return run_interruptibly(t);
}

/* add_other_times adds the user time and the system time of the other ranks to the usage of rank 0. */
static void add_other_times(struct rusage *total) {
	for (int at = 1; at < ranks; at++) {
		struct rusage usage;
		SYSCALL_AT(at, SYS_getrusage, RUSAGE_SELF, (long)&usage);
		timeradd(&total->ru_utime, &usage.ru_utime, &total->ru_utime);
		timeradd(&total->ru_stime, &usage.ru_stime, &total->ru_stime);
	}
}

static clock_t to_ticks(struct timeval time) {
	return (time.tv_sec * MICROSECONDS_PER_SECOND + time.tv_usec) / MICROSECONDS_PER_TICK;
}

/* Only the two times are sums. The other counters are those of rank 0. */
long on_getrusage(struct trap *t) {
	int who = (int)t->args[0];
	struct rusage *usage = (struct rusage *)t->args[1];

	if (who == RUSAGE_THREAD) {
		return run_here(t);
	}

	long result = SYSCALL_AT(0, SYS_getrusage, who, (long)usage);
	if (result == 0 && who == RUSAGE_SELF) {
		add_other_times(usage);
	}
	return result;
}

long on_times(struct trap *t) {
	struct tms *times = (struct tms *)t->args[0];

	if (times) {
		struct rusage usage;
		SYSCALL_AT(0, SYS_getrusage, RUSAGE_SELF, (long)&usage);
		add_other_times(&usage);
		*times = (struct tms){.tms_utime = to_ticks(usage.ru_utime), .tms_stime = to_ticks(usage.ru_stime)};
	}
	return SYSCALL_AT(0, SYS_times, 0);
}
