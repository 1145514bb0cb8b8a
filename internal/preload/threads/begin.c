/* Starts a rank. The loader calls begin before the constructors of the program and of its libraries, including the C library.
 *
 * The first thread cannot replace the memory that it runs on, so it starts a worker and parks. That worker maps the program's
 * image, and then remains as the rank's dispatcher:
 *
 *     rank 0        publishes its image ──▶ maps it ──▶ waits for the others ──▶ releases the first thread ──▶ dispatches calls
 *     other ranks                           map it  ──▶ join ──▶ dispatch calls
 *
 * Only the first thread of rank 0 ever returns to the loader, and runs main. */
#include "callee.h"
#include "caller.h"
#include "clocks.h"
#include "files.h"
#include "filter.h"
#include "image.h"
#include "machines.h"
#include "placement.h"
#include "routing.h"
#include "rpc.h"
#include "survey.h"
#include "thread.h"
#include "waiting.h"
#include "worker.h"

enum { PARK_CHECK_MICROSECONDS = 50 }; /* how often the dispatcher looks whether the first thread has parked */

enum { RUNNING, PARKED, RELEASED };
static _Atomic uint32_t first_thread_state;

static int joined_ranks = 1; /* only the dispatcher of rank 0 uses it */

static SHARED struct {
	PAGED _Atomic uint32_t published; /* 1 once the image is in the heap */
} start;

/* park sets the state to PARKED, and waits until it changes. It is in assembly language because it must use neither the stack nor
 * thread-local storage, which the dispatcher replaces in the meantime. */
static void park(void) {
	__asm__ volatile("movl %[parked], (%%rdi)\n"
	                 "1: mov %[futex], %%eax\n"
	                 "xor %%r10d, %%r10d\n" /* no timeout */
	                 "syscall\n"
	                 "cmpl %[parked], (%%rdi)\n"
	                 "je 1b"
	                 :
	                 : [parked] "i"(PARKED), [futex] "i"(SYS_futex), "D"(&first_thread_state), "S"(FUTEX_WAIT), "d"(PARKED)
	                 : "rax", "rcx", "r10", "r11", "memory");
}

static long join(struct rpc *call) {
	(void)call;
	joined_ranks++;
	return 0;
}

static _Noreturn void dispatch_on_rank_0(void) {
	rpc_start();
	image_publish();
	store_and_wake(&start.published, 1);

	image_map();
	trap_calls();
	callee_start();
	caller_start();
	files_isolate();

	while (joined_ranks < ranks) {
		rpc_dispatch(0);
	}
	machines_compare();
	placement_start();
	routing_start();
	store_and_wake(&first_thread_state, RELEASED);

	for (;;) {
		rpc_dispatch(0);
	}
}

static _Noreturn void dispatch_on_other_rank(void) {
	image_map();
	trap_calls();
	callee_start();
	caller_start();

	clocks_synchronize();
	CALL(0, join, 0);

	for (;;) {
		rpc_dispatch(0);
	}
}

static void run_dispatcher(void *unused) {
	(void)unused;
	while (first_thread_state != PARKED) {
		futex_wait(&first_thread_state, RUNNING, PARK_CHECK_MICROSECONDS);
	}

	if (rank == 0) {
		dispatch_on_rank_0();
	} else {
		dispatch_on_other_rank();
	}
}

static void await_image(void) {
	while (!start.published) {
		sleep_on(&start.published, 0, 0);
	}
	machine_check_library();

	/* The dispatcher starts with this rank's offset of the thread-local variables, and image_map changes that to rank 0's. */
	if (image_tls_span() > tls_span) {
		tls_span = image_tls_span();
	}
}

/* glibc passes the arguments of main to constructors too. */
static __attribute__((constructor)) void begin(int argc, char **argv, char **variables) {
	(void)argc;
	(void)argv;
	environ = variables; /* getenv needs it, and the C library has not set it yet */

	job_start();
	machine_describe();
	tls_span = own_tls_span();
	if (rank == 0) {
		thread_adopt_main();
		survey_memory();
	} else {
		await_image();
	}

	/* When this thread ends, the kernel must not write to the addresses that glibc has registered, which will
	 * be shared memory. */
	raw(SYS_set_robust_list, NULL, sizeof(struct robust_list_head));
	raw(SYS_set_tid_address, NULL);

	/* A signal handler would use the stack while the thread is parked. */
	uint64_t mask = swap_exact_mask(ALL_SIGNALS);
	worker_start(run_dispatcher, NULL);
	park();
	set_mask(mask);
}
