/* All ranks insert keys into one binary search tree. Each node has a mutex that guards its children.
 *
 *     dmalloc run -n 3 -- ./tree KEYS */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include <dmalloc.h>

struct node {
	pthread_mutex_t lock;
	unsigned key;
	struct node *children[2];
};

struct shared {
	struct node root;
	int finished; /* ranks, guarded by the root's mutex */
};

static void *must(void *p) {
	if (p == NULL) {
		fprintf(stderr, "tree: %s\n", dm_error());
		exit(1);
	}
	return p;
}

static void insert(struct node *at, unsigned key) {
	struct node *fresh = must(dm_calloc(1, sizeof *fresh));
	pthread_mutex_init(&fresh->lock, NULL);
	fresh->key = key;
	while (at != fresh) {
		pthread_mutex_lock(&at->lock);
		struct node **child = &at->children[key >= at->key];
		if (*child == NULL)
			*child = fresh;
		struct node *next = *child;
		pthread_mutex_unlock(&at->lock);
		at = next;
	}
}

/* drain visits the keys in order, and frees the nodes, whichever rank allocated them. */
static void drain(struct node *n, long *count, unsigned *hash) {
	if (n == NULL)
		return;
	drain(n->children[0], count, hash);
	*count += 1;
	*hash = *hash * 31 + n->key;
	drain(n->children[1], count, hash);
	dm_free(n);
}

int main(int argc, char **argv) {
	long keys = argc > 1 ? atol(argv[1]) : 1000, count = 0;
	struct shared *s = must(dm_root(sizeof *s));
	for (long i = dm_rank(); i < keys; i += dm_ranks())
		insert(&s->root, (unsigned)i * 2654435761u);

	pthread_mutex_lock(&s->root.lock);
	int last = ++s->finished == dm_ranks();
	pthread_mutex_unlock(&s->root.lock);
	if (last) {
		unsigned hash = 0;
		drain(s->root.children[1], &count, &hash);
		printf("%ld keys, hash %08x\n", count, hash);
	}
	return 0;
}
