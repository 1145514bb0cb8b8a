/* The router acts on two kinds of events, and never polls:
 *
 *     a signal arrives at rank 0                         the router takes it with sigtimedwait
 *     a thread starts or stops accepting a signal that   the thread calls route_signals, which wakes the router with SIGSYS
 *     is pending
 *
 * The router marks a signal as watched before it asks which ranks accept it, and a thread records what it accepts before it
 * looks at those marks. One of the two therefore sees the other's change. */
#include "routing.h"
#include "rpc.h"
#include "worker.h"

enum {
	LAST_SIGNAL = 64,
	FIRST_QUEUED = 32,             /* the kernel's SIGRTMIN; each lower signal is pending at most once */
	INFO_BYTES = 6 * sizeof(long), /* the part of a siginfo_t that the kernel stores */
};

#define ROUTABLE (~(BIT(SIGSYS) | BIT(SIGKILL) | BIT(SIGSTOP)))

/* Both masks rarely change, so all ranks usually have a copy of their page. */
static SHARED struct {
	PAGED _Atomic uint64_t wanted; /* a thread outside rank 0 has accepted them at some time; the router ignores all others */
	_Atomic uint64_t watched;      /* they may be pending, so the router must hear if a thread's acceptance changes */
} routes;

/* The router's calls to other ranks. It must not allocate them, because it may serve a thread that is inside malloc. */
static SHARED struct {
	PAGED struct rpc call;
} outgoing;

static _Atomic int takers[LAST_SIGNAL + 1]; /* for each signal, the number of threads on this rank that accept it */
static __thread uint64_t accepted;

/* These exist only on rank 0. */
static _Atomic uint32_t router_id;
static struct rpc *_Atomic requests; /* the calls of route_signals that wait for the router */
static int holders[LAST_SIGNAL + 1]; /* for each watched signal, the rank on which it may be pending; otherwise 0 */

/* pop_signal removes the lowest signal from a set that is not empty, and returns it. */
static int pop_signal(uint64_t *set) {
	int signal = __builtin_ctzll(*set) + 1;
	*set &= ~BIT(signal);
	return signal;
}

/* What the router asks of a rank. These run on a worker, which blocks all signals, and has none pending for itself. */

static long count_takers(struct rpc *call) {
	int signal = (int)call->args[0];

	return takers[signal];
}

static long is_pending(struct rpc *call) {
	int signal = (int)call->args[0];

	uint64_t pending;
	raw(SYS_rt_sigpending, &pending, sizeof pending);
	return (pending & BIT(signal)) != 0;
}

/* dequeue removes a pending signal, and stores its siginfo_t after the first argument. It returns whether there was one. */
static long dequeue(struct rpc *call) {
	int signal = (int)call->args[0];

	siginfo_t info;
	if (take_pending(signal, &info) != signal) {
		return false;
	}
	memcpy(&call->args[1], &info, INFO_BYTES);
	return true;
}

/* enqueue is the reverse of dequeue. The kernel accepts any si_code only if the target is the caller's own thread ID, but it
 * still sends the signal to the whole process. */
static long enqueue(struct rpc *call) {
	int signal = (int)call->args[0];

	siginfo_t info = {0};
	memcpy(&info, &call->args[1], INFO_BYTES);
	long error = raw(SYS_rt_sigqueueinfo, raw(SYS_gettid, 0), signal, &info);
	if (error) {
		refuse("rank %d cannot queue signal %d; raise ulimit -i on its host", rank, signal);
	}
	return 0;
}

/* The router. */

/* ask calls one of these functions on a rank. If info is not NULL, it is passed in both directions. */
static long ask(int to, rpc_function *function, int signal, siginfo_t *info) {
	struct rpc local;
	struct rpc *call = to == rank ? &local : &outgoing.call;
	*call = (struct rpc){.function = function, .args = {signal}};
	if (info) {
		memcpy(&call->args[1], info, INFO_BYTES);
	}

	long result = rpc_call(to, call);
	if (info) {
		memcpy(info, &call->args[1], INFO_BYTES);
	}
	return result;
}

/* choose_holder returns a rank that accepts a signal. If there is none, the signal waits outside rank 0, so that later ones
 * can be appended to its queue in the order in which they arrive. */
static int choose_holder(int signal) {
	int holder = holders[signal];
	if (ask(holder, count_takers, signal, NULL) > 0) {
		return holder;
	}
	for (int other = 0; other < ranks; other++) {
		if (other != holder && ask(other, count_takers, signal, NULL) > 0) {
			return other;
		}
	}
	return holder != 0 ? holder : 1;
}

static void move_pending(int signal, int from, int to) {
	siginfo_t info = {0};
	while (from != to && ask(from, dequeue, signal, &info)) {
		ask(to, enqueue, signal, &info);
		if (signal < FIRST_QUEUED) {
			return; /* a fast timer could keep this loop going forever */
		}
	}
}

/* route moves all instances of a signal to one rank, oldest first. arrived is one that the router has taken, or NULL. */
static void route(int signal, siginfo_t *arrived) {
	int from = holders[signal];
	bool pending_elsewhere = from != 0 && ask(from, is_pending, signal, NULL);
	if (!pending_elsewhere) {
		holders[signal] = 0;
	}
	if (!pending_elsewhere && !arrived && !ask(0, is_pending, signal, NULL)) {
		routes.watched &= ~BIT(signal);
		return;
	}

	routes.watched |= BIT(signal);
	int to = choose_holder(signal);
	holders[signal] = to;
	if (pending_elsewhere) {
		move_pending(signal, from, to);
	}
	if (arrived) {
		ask(to, enqueue, signal, arrived);
	}
	move_pending(signal, 0, to);
}

/* route_all returns the signals that are pending for the process, on any rank. */
static uint64_t route_all(void) {
	uint64_t pending;
	raw(SYS_rt_sigpending, &pending, sizeof pending);

	uint64_t candidates = (pending | routes.watched) & routes.wanted;
	while (candidates) {
		route(pop_signal(&candidates), NULL);
	}
	return (pending | routes.watched) & ROUTABLE;
}

static void serve_requests(void) {
	struct rpc *call = atomic_exchange(&requests, NULL);
	uint64_t pending = call ? route_all() : 0;
	while (call) {
		struct rpc *next = call->next; /* the call may be gone after its reply */
		call->args[0] = (long)pending;
		rpc_reply(call, 0);
		call = next;
	}
}

/* awaited_signals omits those that the router has left for a thread of rank 0, which it would otherwise take again. */
static uint64_t awaited_signals(void) {
	uint64_t awaited = routes.wanted | BIT(SIGSYS);
	uint64_t watched = routes.watched;
	while (watched) {
		int signal = pop_signal(&watched);
		if (holders[signal] == 0) {
			awaited &= ~BIT(signal);
		}
	}
	return awaited;
}

static void run_router(void *unused) {
	(void)unused;
	store_and_wake(&router_id, (uint32_t)raw(SYS_gettid, 0));

	for (;;) {
		uint64_t awaited = awaited_signals();
		siginfo_t info;
		long signal = raw(SYS_rt_sigtimedwait, &awaited, &info, NULL, sizeof awaited);
		if (signal == SIGSYS) {
			serve_requests();
		} else if (signal > 0) {
			route((int)signal, &info);
		}
	}
}

void routing_start(void) {
	worker_start(run_router, NULL);
	while (!router_id) {
		sleep_on(&router_id, 0, 0);
	}
}

/* The program's threads. */

static long submit_request(struct rpc *call) {
	call->next = NULL;
	while (!atomic_compare_exchange_strong(&requests, &call->next, call)) {
		/* The failed exchange has stored the newest call in call->next. */
	}
	raw(SYS_tkill, router_id, SIGSYS);
	return RPC_LATER;
}

uint64_t route_signals(void) {
	struct rpc call = {.function = submit_request};
	rpc_call(0, &call);
	return (uint64_t)call.args[0];
}

void thread_takes(uint64_t signals) {
	signals &= ROUTABLE;
	uint64_t changed = signals ^ accepted;
	if (changed == 0) {
		return;
	}

	accepted = signals;
	for (uint64_t left = changed; left;) {
		int signal = pop_signal(&left);
		takers[signal] += (signals & BIT(signal)) ? 1 : -1;
	}

	bool newly_wanted = rank != 0 && (signals & ~routes.wanted);
	if (newly_wanted) {
		routes.wanted |= signals;
	}
	if (newly_wanted || (changed & routes.watched)) {
		route_signals();
	}
}
