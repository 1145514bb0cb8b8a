/* Keeps a record of each thread of the program on this rank, and does the kernel's work when a thread ends. */
#include "thread.h"
#include "own_threads.h"
#include "routing.h"
#include "rpc.h"
#include "stacks.h"
#include "worker.h"

#include <sys/resource.h>

/* A thread of the program on this rank. The record is in private memory. */
struct thread {
	_Atomic uint32_t running;              /* the kernel clears it when the thread has left its stack */
	int id;                                /* the kernel's */
	_Atomic uint32_t *join_word;           /* pthread_join waits until it is 0 */
	const struct robust_list_head *robust; /* the C library's list of the robust mutexes that the thread holds */
	char *trap_stack;
};

static SHARED struct {
	PAGED int pid;
} program;

static __thread struct thread *self;

void thread_enroll(void *join_word) {
	self = private_alloc(sizeof *self);
	*self = (struct thread){
		.running = 1,
		.id = (int)raw(SYS_gettid, 0),
		.join_word = join_word,
		.trap_stack = trap_stack_start(),
	};
}

/* find_join_word returns the word on which pthread_join waits for the main thread. The word holds the thread's ID, and is in
 * glibc's record of the thread, whose layout is private. This assumes that it is the first word after the header that has this
 * value. In glibc 2.36, the word is at byte 720 of 2,368. */
static int *find_join_word(int id) {
	enum {
		HEADER_WORDS = 16,  /* these have pointers and random values, which could equal the ID by chance */
		RECORD_WORDS = 512, /* no more than the size of the record */
	};

	int *record = (int *)pthread_self();
	for (int i = HEADER_WORDS; i < RECORD_WORDS; i++) {
		if (record[i] == id) {
			return &record[i];
		}
	}
	refuse("its C library stores the thread ID in an unknown place");
}

void thread_adopt_main(void) {
	program.pid = (int)raw(SYS_getpid, 0);
	int *join_word = find_join_word(program.pid); /* the main thread's ID is that of the process */

	uint64_t mask;
	raw(SYS_rt_sigprocmask, SIG_BLOCK, NULL, &mask, sizeof mask);
	thread_enroll(join_word);
	thread_takes(~mask);

	size_t size;
	raw(SYS_get_robust_list, 0, &self->robust, &size);
}

int thread_id(void) {
	return (rank << TID_BITS) | self->id;
}

int program_id(void) {
	return program.pid;
}

long on_getpid(struct trap *t) {
	(void)t;
	return program.pid;
}

long on_gettid(struct trap *t) {
	(void)t;
	return thread_id();
}

/* The kernel does not get the list. It knows other thread IDs than those in the mutexes, and could wake only
 * this rank's waiters. */
long on_set_robust_list(struct trap *t) {
	const struct robust_list_head *head = (void *)t->args[0];

	self->robust = head;
	return 0;
}

/* reap runs on a worker. Once a thread is gone, it lets pthread_join return, after which the C library may reuse the stack. */
static void reap(void *argument) {
	enum { RECHECK_MICROSECONDS = 1000 * 1000 };
	struct thread *thread = argument;

	while (thread->running) {
		futex_wait(&thread->running, 1, RECHECK_MICROSECONDS);
	}
	trap_stack_release(thread->trap_stack);
	store_and_wake(thread->join_word, 0);
	sys_munmap(thread, sizeof *thread);
}

static bool holds_robust_mutex(void) {
	const struct robust_list_head *head = self->robust;
	return head && head->list.next != &head->list; /* an empty list points to itself */
}

/* Natively, the kernel clears the join word. It would neither wait for a page that is on another rank nor wake a thread there, so
 * it clears a private word instead, and a worker passes that on. */
long on_exit_thread(struct trap *t) {
	if (holds_robust_mutex()) {
		refuse("a thread ends while it holds a robust mutex");
	}

	destroy_specific();
	thread_takes(0);

	raw(SYS_set_tid_address, &self->running);
	worker_start(reap, self);
	return run_here(t);
}

/* run_at_thread runs a call on the rank of the thread that one of its arguments names. The ID 0 means the calling thread. */
static long run_at_thread(struct trap *t, long *id_argument) {
	long id = (int)*id_argument;

	bool both_on_rank_0 = rank == 0 && rank_of(id) == 0;
	if (id == 0 || both_on_rank_0) {
		return run_here(t);
	}

	*id_argument = kernel_id(id);
	const long *args = t->args;
	return CALL(rank_of(id), rpc_syscall, t->number, args[0], args[1], args[2], args[3], args[4], args[5]);
}

long on_thread_call(struct trap *t) {
	long *id = &t->args[0];

	return run_at_thread(t, id);
}

long on_priority(struct trap *t) {
	long kind = t->args[0];
	long *id = &t->args[1];

	if (kind != PRIO_PROCESS) {
		refuse("it gets or sets the priority of a process group or a user");
	}
	return run_at_thread(t, id);
}
