/* Starts a rank. The loader calls this before the constructors of the program and of its libraries, including the C library.
 *
 *     rank 0        publishes its image ──▶ dispatches calls ──▶ lets the program run once all ranks have joined
 *     other ranks               map the image ──▶ join ──▶ dispatch calls */
#include "calls.h"
#include "clocks.h"
#include "image.h"
#include "machines.h"
#include "rpc.h"
#include "signals.h"
#include "thread.h"
#include "waiting.h"
#include "worker.h"

#define SIGNAL_CHECK (SECOND / 10) /* how often rank 0 looks for signals that none of its own threads takes */

enum { RUNNING, PARKED, RELEASED };

static _Atomic uint32_t first_thread; /* its state */
static int joined = 1;                /* on rank 0 */

static SHARED struct {
	PAGED _Atomic uint32_t published;
} start;

/* park lets the worker replace this thread's stack and thread-local storage: it uses neither until it is released. */
static void park(void) {
	__asm__ volatile("movl %[parked], (%%rdi)\n"
	                 "1: mov %[futex], %%eax\n"
	                 "xor %%r10d, %%r10d\n"
	                 "syscall\n"
	                 "cmpl %[parked], (%%rdi)\n"
	                 "je 1b"
	                 :
	                 : [parked] "i"(PARKED), [futex] "i"(SYS_futex), "D"(&first_thread), "S"(FUTEX_WAIT), "d"(PARKED)
	                 : "rax", "rcx", "r10", "r11", "memory");
}

static long join(struct rpc *call) {
	(void)call;
	return joined++;
}

static void lead(void) {
	rpc_start();
	image_publish();
	store_and_wake(&start.published, 1);
	image_map();
	trap_calls();
	while (joined < ranks) {
		rpc_dispatch(0);
	}
	machines_compare();
	store_and_wake(&first_thread, RELEASED);
	for (;; forward_signals()) {
		rpc_dispatch(SIGNAL_CHECK);
	}
}

static void follow(void) {
	image_map();
	trap_calls();
	clocks_synchronize();
	CALL(0, join, 0);
	for (;;) {
		rpc_dispatch(0);
	}
}

static void run(void *unused) {
	(void)unused;
	while (first_thread != PARKED) {
		futex_wait(&first_thread, RUNNING, 50);
	}
	(rank == 0 ? lead : follow)();
}

static __attribute__((constructor)) void begin(int argc, char **argv, char **variables) {
	(void)argc, (void)argv;
	uint64_t mask;
	environ = variables;
	job_start();
	machine_describe();
	tls_span = own_tls_span();
	if (rank == 0) {
		thread_adopt_main();
		image_survey();
	} else {
		while (!start.published) {
			sleep_on(&start.published, 0, 0);
		}
		machine_check_library();
		tls_span = tls_span > image_tls_span() ? tls_span : image_tls_span();
	}
	raw(SYS_set_robust_list, NULL, sizeof(struct robust_list_head));
	raw(SYS_set_tid_address, NULL);
	raw(SYS_rt_sigprocmask, SIG_SETMASK, &(uint64_t){~0ULL}, &mask, sizeof mask);
	worker_start(run, NULL);
	park();
	set_mask(mask);
}
