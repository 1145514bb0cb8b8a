/* What the library reads from rank 0's /proc, and what it does to keep the program's own entries there true. */
#pragma once
#include "job.h"

/* The fields of /proc/PID/stat, numbered as in proc(5). */
enum stat_field {
	STAT_PARENT = 4,
	STAT_TERMINAL = 7,
	STAT_CODE_START = 26,
	STAT_CODE_END = 27,
	STAT_STACK_START = 28,
	STAT_DATA_START = 45,
	STAT_DATA_END = 46,
	STAT_BREAK_START = 47,
	STAT_ARGUMENTS_START = 48,
	STAT_ARGUMENTS_END = 49,
	STAT_ENVIRONMENT_START = 50,
	STAT_ENVIRONMENT_END = 51,
	STAT_FIELDS,
};

/* parse_digits returns the decimal number at the start of a text, or 0. */
uint64_t parse_digits(const char *text);

/* read_stat reads the unsigned numbers of a process on this rank's machine. It returns false if it cannot. */
bool read_stat(long pid, uint64_t fields[STAT_FIELDS]);

/* A path is cut off at this size, which is enough for a message. */
struct path {
	char text[200];
};

/* path_of finds the path of one of the program's descriptors. Only a thread of the program may call it. */
void path_of(int fd, struct path *path);

/* script_name returns the path that the user has run if it is a script, or NULL. It opens files, so it is only for refusals. */
const char *script_name(void);

/* copy_arguments keeps /proc/self/cmdline and /proc/self/environ readable. Rank 0 calls it before the program's memory moves. */
void copy_arguments(void);

/* update_arguments makes those two files show the program's changes to its arguments, if it has just opened one of them. */
void update_arguments(const char *opened, int fd);
