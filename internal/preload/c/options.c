#include "options.h"

#include <ctype.h>

struct options options;

/* read_size parses a size such as 4096, 512k, 512MiB or 2GB. It returns 0 if the text is invalid. */
static size_t read_size(const char *text) {
	static const char units[] = "kmgt";
	char *unit;
	size_t size = strtoull(text, &unit, 10);
	const char *power = *unit ? strchr(units, tolower((unsigned char)*unit)) : NULL;
	unsigned shift = power ? 10 * (unsigned)(power - units + 1) : 0;
	unit += power != NULL;
	bool whole =
		isdigit((unsigned char)*text) && (!*unit || strcasecmp(unit, "b") == 0 || (power && strcasecmp(unit, "ib") == 0));
	return whole && size <= SIZE_MAX >> shift ? size << shift : 0;
}

/* Invalid options are fatal: ignoring a misspelt shm would give one name to two different objects. */
void read_options(const char *text) {
	char words[256], *rest;
	bool good = snprintf(words, sizeof words, "%s", text) < (int)sizeof words;
	for (char *word = strtok_r(words, ", \r", &rest); word && good; word = strtok_r(NULL, ", \r", &rest)) {
		if (strcmp(word, "shm") == 0) {
			options.shm = true;
		} else {
			good = strncmp(word, "keep=", 5) == 0 && (options.keep = read_size(word + 5));
		}
	}
	if (good) {
		return;
	}
	print_line(STDERR_FILENO, "invalid DMALLOC variable: expected keep=SIZE, shm or both, as in DMALLOC=keep=512MiB,shm");
	_exit(2);
}
