/* Maps the board, and gives each thread a slot in it. */
#include "board.h"
#include "view.h"

struct board *_Atomic board;

static _Atomic uint64_t own_node;
static __thread __attribute__((tls_model("initial-exec"))) struct slot *slot;

/* If mapd was replaced, the views of the old one are dead. Its board stays mapped, because threads may still sleep on it. */
int board_attach(int fd, uint64_t session, uint64_t node) {
	static uint64_t attached;
	own_node = node;
	if (session == attached) {
		return 0;
	}

	struct board *b = sys_mmap(NULL, sizeof *b, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (b == MAP_FAILED) {
		return fail(errno, "cannot map mapd's table of threads: %s", strerrordesc_np(errno));
	}

	board = b;
	attached = session;
	return 0;
}

void board_in_child(void) {
	slot = NULL;
}

/* When a thread exits, the kernel removes its ID from the robust mutexes that it holds. */
static bool is_alive(const struct slot *s) {
	return __atomic_load_n(&s->life.__data.__lock, __ATOMIC_SEQ_CST) & FUTEX_TID_MASK;
}

static struct slot *take_slot(struct board *b) {
	pthread_mutex_t model;
	pthread_mutexattr_t attributes;
	pthread_mutexattr_init(&attributes);
	pthread_mutexattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
	pthread_mutexattr_setrobust(&attributes, PTHREAD_MUTEX_ROBUST);
	pthread_mutex_init(&model, &attributes);

	for (uint64_t i = 0; i < 1 << SLOT_BITS; i++) {
		struct slot *s = &b->slots[i];

		/* An unused mutex lacks only its kind. pthread_mutex_init could undo another thread's lock. */
		s->life.__data.__kind = model.__data.__kind;
		int result = is_alive(s) ? EBUSY : pthread_mutex_trylock(&s->life);
		if (result != 0 && result != EOWNERDEAD) {
			continue;
		}

		s->held = 0;
		s->locking = NULL;
		s->pid = pid_for_mapd;
		uint64_t place = (own_node << SLOT_BITS) | i;
		s->id = (place << SLOT_SHIFT) | (random_id() % (1ULL << SLOT_SHIFT));
		return s;
	}

	print_line(STDERR_FILENO,
	           "cannot use a lock in shared memory: %d running threads on this node have used one, which is the limit",
	           1 << SLOT_BITS);
	abort();
}

struct slot *own_slot(void) {
	struct board *b = board;
	bool in_current_board = (uintptr_t)slot - (uintptr_t)b < sizeof *b;
	if (!in_current_board) {
		slot = take_slot(b);
	}
	return slot;
}

bool is_local_owner(uint64_t id) {
	return (id >> (SLOT_SHIFT + SLOT_BITS)) == own_node;
}

bool is_local_owner_alive(uint64_t id) {
	const struct slot *s = &board->slots[(id >> SLOT_SHIFT) % (1 << SLOT_BITS)];
	return s->id == id && is_alive(s);
}
