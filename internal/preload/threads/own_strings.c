/* Private replacements for the C library's functions on memory and strings. own_calls.c says why they exist. */
#include "job.h"

void *memcpy(void *to, const void *from, size_t size) {
	void *next = to;
	__asm__ volatile("rep movsb" : "+D"(next), "+S"(from), "+c"(size) : : "memory");
	return to;
}

void *memset(void *to, int byte, size_t size) {
	void *next = to;
	__asm__ volatile("rep stosb" : "+D"(next), "+c"(size) : "a"(byte) : "memory");
	return to;
}

void *memmove(void *to, const void *from, size_t size) {
	/* This memcpy copies forward, which is correct unless the target begins inside the source. */
	bool begins_inside = (uintptr_t)to - (uintptr_t)from < size;
	if (!begins_inside) {
		return memcpy(to, from, size);
	}

	/* Without volatile, the compiler could turn the loop into a call of memmove. */
	volatile char *target = to;
	const char *source = from;
	while (size > 0) {
		size--;
		target[size] = source[size];
	}
	return to;
}

/* The parentheses suppress a macro of this name. */
void *(memchr)(const void *in, int byte, size_t size) {
	const unsigned char *bytes = in;
	for (size_t i = 0; i < size; i++) {
		if (bytes[i] == (unsigned char)byte) {
			return (void *)&bytes[i];
		}
	}
	return NULL;
}

size_t strnlen(const char *text, size_t most) {
	const char *end = memchr(text, 0, most);
	return end ? (size_t)(end - text) : most;
}

size_t strlen(const char *text) {
	return strnlen(text, PTRDIFF_MAX);
}

char *strcpy(char *to, const char *from) {
	return memcpy(to, from, strlen(from) + 1);
}

char *strcat(char *to, const char *from) {
	strcpy(to + strlen(to), from);
	return to;
}

int strcmp(const char *a, const char *b) {
	while (*a && *a == *b) {
		a++;
		b++;
	}
	return (unsigned char)*a - (unsigned char)*b;
}
