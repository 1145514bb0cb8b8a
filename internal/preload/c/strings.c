/* libc's own allocations stay outside the heap (see allocator.c). These functions allocate on behalf of their caller, so they use
 * it. */
#undef _FORTIFY_SOURCE
#define __NO_INLINE__ 1 /* or stdio.h defines getline */
#include "chunks.h"

#include <stdarg.h>
#include <wchar.h>

#ifndef __SANITIZE_ADDRESS__

int __vasprintf_chk(char **, int, const char *, va_list);

FIND_ORIGINAL(__getdelim)
FIND_ORIGINAL(__vasprintf_chk)

/* copy allocates a copy of size bytes, followed by a terminator of so many zero bytes. */
static void *copy(const void *text, size_t size, size_t terminator) {
	char *p = malloc(size + terminator);
	if (p) {
		memcpy(p, text, size);
		memset(p + size, 0, terminator);
	}
	return p;
}

PUBLIC char *strdup(const char *text) {
	return copy(text, strlen(text), 1);
}

PUBLIC char *strndup(const char *text, size_t most) {
	return copy(text, strnlen(text, most), 1);
}

PUBLIC char *__strdup(const char *text) {
	return copy(text, strlen(text), 1);
}

PUBLIC char *__strndup(const char *text, size_t most) {
	return copy(text, strnlen(text, most), 1);
}

PUBLIC wchar_t *wcsdup(const wchar_t *text) {
	return copy(text, wcslen(text) * sizeof *text, sizeof *text);
}

/* A buffer that starts in the heap stays there when libc enlarges it. */
PUBLIC ssize_t __getdelim(char **line, size_t *size, int delimiter, FILE *stream) {
	enum { FIRST_SIZE = 128 };
	if (line && size && !*line) {
		*line = malloc(FIRST_SIZE);
		if (*line) {
			*size = FIRST_SIZE;
		}
	}
	return ORIGINAL(__getdelim)(line, size, delimiter, stream);
}

PUBLIC ssize_t getdelim(char **line, size_t *size, int delimiter, FILE *stream) {
	return __getdelim(line, size, delimiter, stream);
}

PUBLIC ssize_t getline(char **line, size_t *size, FILE *stream) {
	return __getdelim(line, size, '\n', stream);
}

PUBLIC int __vasprintf_chk(char **text, int fortify, const char *format, va_list arguments) {
	int length = ORIGINAL(__vasprintf_chk)(text, fortify, format, arguments);
	if (length < 0 || in_heap(*text)) {
		return length;
	}

	char *moved = copy(*text, (size_t)length, 1);
	if (moved) {
		free(*text);
		*text = moved;
	}
	return length;
}

PUBLIC int vasprintf(char **text, const char *format, va_list arguments) {
	return __vasprintf_chk(text, 0, format, arguments);
}

PUBLIC int __asprintf_chk(char **text, int fortify, const char *format, ...) {
	va_list arguments;
	va_start(arguments, format);
	int length = __vasprintf_chk(text, fortify, format, arguments);
	va_end(arguments);
	return length;
}

PUBLIC int asprintf(char **text, const char *format, ...) {
	va_list arguments;
	va_start(arguments, format);
	int length = __vasprintf_chk(text, 0, format, arguments);
	va_end(arguments);
	return length;
}

#endif
