/* Private replacements for the C library's functions that format messages. own_calls.c says why they exist. */
#include "job.h"

#include <stdarg.h>

enum { NUMBER_SIZE = 24 }; /* enough for any 64-bit number, with its prefix and the terminator */

/* format_number writes a number at the end of a buffer, and returns where the text begins. */
static const char *format_number(char buffer[NUMBER_SIZE], uint64_t value, unsigned base, const char *prefix) {
	char *start = buffer + NUMBER_SIZE - 1;
	*start = 0;
	do {
		start--;
		*start = "0123456789abcdef"[value % base];
		value /= base;
	} while (value > 0);

	size_t prefix_length = strlen(prefix);
	return memcpy(start - prefix_length, prefix, prefix_length);
}

/* A conversion is what follows a % in a format. */
struct conversion {
	size_t precision;   /* the most characters to print */
	bool wide;          /* the argument has 64 bits */
	const char *letter; /* its last character in the format */
};

static struct conversion parse_conversion(const char *text) {
	struct conversion conversion = {.precision = SIZE_MAX};
	if (*text == '.') {
		conversion.precision = 0;
		for (text++; *text >= '0' && *text <= '9'; text++) {
			conversion.precision = 10 * conversion.precision + (size_t)(*text - '0');
		}
	}
	if (*text == 'l' || *text == 'z') {
		conversion.wide = true;
		text++;
	}
	conversion.letter = text;
	return conversion;
}

/* This vsnprintf knows %s, %d, %u, %p and %%, a precision for strings, and the sizes l and z. Unlike the standard one, it returns
 * the length after truncation. */
int vsnprintf(char *out, size_t size, const char *format, va_list arguments) {
	size_t length = 0;
	for (; *format; format++) {
		/* An ordinary character stands for itself, and so does the first character of %%. */
		char buffer[NUMBER_SIZE] = {*format};
		const char *text = buffer;
		size_t most = SIZE_MAX;

		if (*format == '%') {
			struct conversion conversion = parse_conversion(format + 1);
			most = conversion.precision;
			format = conversion.letter;

			if (*format == 's') {
				text = va_arg(arguments, const char *);
			} else if (*format == 'p') {
				text = format_number(buffer, va_arg(arguments, uintptr_t), 16, "0x");
			} else if (*format != '%') {
				long value = conversion.wide ? va_arg(arguments, long) : va_arg(arguments, int);
				if (*format == 'd' && value < 0) {
					text = format_number(buffer, -(uint64_t)value, 10, "-");
				} else {
					text = format_number(buffer, (uint64_t)value, 10, "");
				}
			}
		}

		for (size_t i = 0; text[i] && i < most && length + 1 < size; i++) {
			out[length] = text[i];
			length++;
		}
	}
	out[length] = 0;
	return (int)length;
}

int snprintf(char *out, size_t size, const char *format, ...) {
	va_list arguments;
	va_start(arguments, format);
	int length = vsnprintf(out, size, format, arguments);
	va_end(arguments);
	return length;
}

const char *strerrordesc_np(int number) {
	static __thread char text[24];
	snprintf(text, sizeof text, "errno %d", number);
	return text;
}
