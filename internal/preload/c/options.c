/* Parses the variable DMALLOC. */
#include "options.h"

#include <ctype.h>

struct options options;

/* read_size parses a size such as 4096, 512k, 512MiB or 2GB. It returns 0 if the text is invalid. */
static size_t read_size(const char *text) {
	static const char units[] = "kmgt";
	char *unit;
	size_t size = strtoull(text, &unit, 10);

	const char *power = *unit ? strchr(units, tolower((unsigned char)*unit)) : NULL;
	unsigned shift = 0;
	if (power) {
		shift = 10 * (unsigned)(power - units + 1);
		unit++;
	}

	bool valid_suffix = !*unit || strcasecmp(unit, "b") == 0 || (power && strcasecmp(unit, "ib") == 0);
	if (!isdigit((unsigned char)*text) || !valid_suffix || size > (SIZE_MAX >> shift)) {
		return 0;
	}
	return size << shift;
}

/* read_option reports whether a word is a valid option. */
static bool read_option(const char *word) {
	static const char keep[] = "keep=";
	if (strcmp(word, "shm") == 0) {
		options.shm = true;
		return true;
	}
	if (strncmp(word, keep, strlen(keep)) == 0) {
		options.keep = read_size(word + strlen(keep));
		return options.keep != 0;
	}
	return false;
}

/* Invalid options are fatal: ignoring a misspelt shm would give one name to two different objects. */
void read_options(const char *text) {
	static const char separators[] = ", \r";
	char words[256];
	bool good = snprintf(words, sizeof words, "%s", text) < (int)sizeof words;

	char *rest;
	for (char *word = strtok_r(words, separators, &rest); word && good; word = strtok_r(NULL, separators, &rest)) {
		good = read_option(word);
	}
	if (good) {
		return;
	}

	print_line(STDERR_FILENO, "invalid DMALLOC variable: expected keep=SIZE, shm or both, as in DMALLOC=keep=512MiB,shm");
	_exit(2);
}
