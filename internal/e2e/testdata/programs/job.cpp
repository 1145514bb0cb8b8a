// A job of two ranks, which does what its argument names. Rank 1 prints the result.
#include <cassert>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <latch>
#include <string>

#include <fcntl.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include <dmalloc.h>

enum { SIZE = 16 << 20, WORDS = SIZE / sizeof(long), MUTEXES = 500 };

struct Animal {
	const char *name = "cow";
	virtual std::string sound() const { return name + std::string(": moo"); }
};

static struct Shared {
	dm_barrier_t barrier;
	void *p;
	pthread_barrier_t posix;
} *shared;

static bool first;

static void meet() { assert(dm_barrier(&shared->barrier, 2) == 0); }

// from_first returns rank 0's pointer.
template <typename T> static T *from_first(T *p) {
	if (first)
		shared->p = p;
	meet();
	return static_cast<T *>(shared->p);
}

static long *filled() { return from_first(first ? static_cast<long *>(memset(dm_malloc(SIZE), 'a', SIZE)) : nullptr); }

static long faults() {
	rusage usage;
	getrusage(RUSAGE_SELF, &usage);
	return usage.ru_minflt + usage.ru_majflt;
}

static std::string read_private(int *own) {
	*own = dm_rank();
	return std::to_string(*from_first(own));
}

static std::string scan_two_arrays() {
	volatile long *a = filled();
	long before = faults();
	for (size_t i = 0; i < WORDS / 2 && !first; i++)
		assert(a[i] == a[WORDS / 2 + i]);
	return std::to_string(faults() - before);
}

// Each step reads a word of the first array before it writes that word.
static std::string update_in_place() {
	volatile long *a = filled();
	const size_t quarter = WORDS / 4;
	long before = faults();
	for (size_t i = 0; i < quarter && !first; i++)
		a[i] = a[i] + a[quarter + i] + a[2 * quarter + i] + a[3 * quarter + i];
	return std::to_string(faults() - before);
}

// The ranks change their heap until rank 0's input ends.
static std::string work() {
	long *a = filled(), steps = 0;
	if (first)
		printf("%p\n", a), fflush(stdout), fcntl(0, F_SETFL, O_NONBLOCK);
	for (char byte; __atomic_load_n(&shared->p, __ATOMIC_SEQ_CST); usleep(2000)) {
		a[1 + dm_rank()]++, steps++;
		if (first && read(0, &byte, 1) == 0)
			__atomic_store_n(&shared->p, nullptr, __ATOMIC_SEQ_CST);
	}
	assert(a[1 + dm_rank()] == a[0] + steps && !memcmp(a + 3, a + 4, SIZE - 4 * sizeof *a));
	return "done";
}

// libstdc++ omits the wake-up if no thread of its own process waits.
static std::string wait_at_latch() {
	auto *latch = from_first(new (dm_malloc(sizeof(std::latch))) std::latch(1));
	if (first)
		usleep(20000), latch->count_down();
	latch->wait();
	return "done";
}

static std::string recover_mutexes() {
	auto *all = from_first(static_cast<pthread_mutex_t *>(dm_calloc(MUTEXES, sizeof(pthread_mutex_t))));
	pthread_mutexattr_t robust;
	pthread_mutexattr_init(&robust), pthread_mutexattr_setrobust(&robust, PTHREAD_MUTEX_ROBUST);
	for (int i = 0; i < MUTEXES && first; i++)
		pthread_mutex_init(all + i, &robust);
	for (int i = 0; i < MUTEXES && first; i++)
		pthread_mutex_lock(all + i);
	meet();
	if (first)
		_exit(0);
	for (int i = 0; i < MUTEXES; i++)
		assert(pthread_mutex_lock(all + i) == EOWNERDEAD && pthread_mutex_consistent(all + i) == 0 && pthread_mutex_unlock(all + i) == 0);
	puts("done");
	exit(0);
}

// Each call meets pages that rank 0 has.
static std::string use_files() {
	char *p = reinterpret_cast<char *>(filled());
	enum { PART = 1 << 20 };
	FILE *file = tmpfile();
	if (!first) {
		assert(write(fileno(file), p, PART) == PART && pread(fileno(file), p + 4 * PART, PART, 0) == PART);
		assert(fwrite(p + 8 * PART, 1, PART, file) == PART && fseek(file, PART, SEEK_SET) == 0 && fread(p + 12 * PART, 1, PART, file) == PART);
		assert(!memcmp(p, p + 1, SIZE - 1));
	}
	return "done";
}

static std::string skip_barrier(bool posix) {
	if (first)
		pthread_barrier_init(&shared->posix, nullptr, 2);
	meet();
	if (first)
		exit(0);
	return std::to_string(posix ? pthread_barrier_wait(&shared->posix) : dm_barrier(&shared->barrier, 2));
}

static std::string run(const std::string &what) {
	int on_stack;
	if (what == "malloc" || what == "stack" || what == "mmap")
		return read_private(what == "malloc" ? new int : what == "stack" ? &on_stack : static_cast<int *>(mmap(nullptr, 4, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)));
	if (what == "virtual")
		return from_first(new (dm_malloc(sizeof(Animal))) Animal)->sound();
	if (what == "dm_barrier" || what == "pthread_barrier")
		return skip_barrier(what == "pthread_barrier");
	if (what == "update")
		return update_in_place();
	return (what == "arrays" ? scan_two_arrays : what == "latch" ? wait_at_latch : what == "robust" ? recover_mutexes : what == "files" ? use_files : work)();
}

int main(int, char **argv) {
	shared = static_cast<Shared *>(dm_root(sizeof *shared));
	first = dm_rank() == 0;
	std::string result = run(argv[1]);
	if (!first)
		puts(result.c_str());
	meet();
}
