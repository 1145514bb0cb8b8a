#include "options.h"

#include <ctype.h>

struct options options;

/* read_size reads 4096, 512k, 512MiB or 2GB; 0 if it is none. */
static size_t read_size(const char *text) {
	static const char units[] = "kmgt";
	char *unit;
	size_t size = strtoull(text, &unit, 10);
	const char *power = *unit ? strchr(units, tolower((unsigned char)*unit)) : NULL;
	unsigned shift = power ? 10 * (unsigned)(power - units + 1) : 0;
	unit += power != NULL;
	bool whole = isdigit((unsigned char)*text) && (!*unit || strcasecmp(unit, "b") == 0 || (power && strcasecmp(unit, "ib") == 0));
	return whole && size <= SIZE_MAX >> shift ? size << shift : 0;
}

/* A misspelt shm would give two memories under one name, so the program does not start. */
void read_options(const char *text) {
	char words[256], *rest;
	bool good = snprintf(words, sizeof words, "%s", text) < (int)sizeof words;
	for (char *word = strtok_r(words, ", \r", &rest); word && good; word = strtok_r(NULL, ", \r", &rest))
		if (strcmp(word, "shm") == 0)
			options.shm = true;
		else
			good = strncmp(word, "keep=", 5) == 0 && (options.keep = read_size(word + 5));
	if (good)
		return;
	say(STDERR_FILENO, "invalid DMALLOC variable: expected keep=SIZE, shm or both, as in DMALLOC=keep=512MiB,shm");
	_exit(2);
}
