/* Moves the program's memory to the heap. Adjacent parts of one object, such as a library, share a run of the heap. */
#include "image.h"
#include "mappings.h"
#include "survey.h"
#include "vdso.h"
#include "worker.h"

#include <sys/prctl.h>

static SHARED struct {
	PAGED struct part *parts;
	size_t count;
	size_t tls_span;

	/* Each rank gets a private copy of these two. */
	struct part vdso;
	struct part relocated; /* see relocated_part */

	char name[16]; /* of the process */
} image;

static size_t size_of(const struct part *part) {
	return (size_t)(part->end - part->start);
}

/* An image_object is the parts from first to just before end. */
struct image_object {
	struct part *first;
	struct part *end;
};

/* object_at returns the object that begins with a part. limit is the end of the array. */
static struct image_object object_at(struct part *first, const struct part *limit) {
	struct part *end = first + 1;
	while (end < limit && end->continues) {
		end++;
	}
	return (struct image_object){.first = first, .end = end};
}

static size_t object_size(struct image_object object) {
	const struct part *last = object.end - 1;
	return (size_t)(last->end - object.first->start);
}

static bool is_zero(const char *page) {
	const uint64_t *words = (const uint64_t *)page;
	for (size_t i = 0; i < PAGE / sizeof *words; i++) {
		if (words[i] != 0) {
			return false;
		}
	}
	return true;
}

/* copy_part copies a part to new pages of the heap. Those are zeros already, and cost nothing while they are untouched. */
static void copy_part(struct part *part, char *to) {
	part->copy = to;
	for (char *page = part->contents; page < part->end; page += PAGE) {
		if (!is_zero(page)) {
			memcpy(to + (page - part->start), page, PAGE);
		}
	}
}

static void publish_object(struct image_object object) {
	const struct part *first = object.first;
	char label[96];
	if (first->file) {
		snprintf(label, sizeof label, "the global variables of %s", first->name);
	} else if (first->start == survey.stack_limit) {
		strcpy(label, "the main thread's stack");
	} else {
		strcpy(label, "the loader's memory");
	}

	char *copy = new_pages(object_size(object), label);
	for (struct part *part = object.first; part < object.end; part++) {
		copy_part(part, copy + (part->start - first->start));
		note_mapping(part->start, part->end, part->prot, part->file);
	}
}

/* relocated_part returns the pages of this library in which the loader has written the addresses of the C library's functions,
 * and the offset of this library's thread-local storage. The other ranks need rank 0's values, because they take over its C
 * library and its threads. This assumes that all such values are in the segment PT_GNU_RELRO, as the options -z now and -z relro
 * arrange. */
static struct part relocated_part(void) {
	const Elf64_Phdr *segments = library_segments();
	for (const Elf64_Phdr *segment = segments; segment < segments + __ehdr_start.e_phnum; segment++) {
		if (segment->p_type == PT_GNU_RELRO) {
			char *start = (char *)ROUND_DOWN(segment->p_vaddr, PAGE);
			char *end = (char *)ROUND_DOWN(segment->p_vaddr + segment->p_memsz, PAGE);
			return (struct part){.start = start, .contents = start, .end = end};
		}
	}
	refuse("dmalloc's library was linked without -z relro");
}

/* publish_description stores what the other ranks need to map the image. */
static void publish_description(void) {
	image.tls_span = tls_span;
	image.vdso = survey.vdso;
	image.relocated = relocated_part();

	size_t parts_size = survey.count * sizeof *survey.parts;
	char *vdso_copy = new_pages(size_of(&image.vdso) + size_of(&image.relocated) + parts_size, "dmalloc's own data");
	char *relocated_copy = vdso_copy + size_of(&image.vdso);
	char *parts_copy = relocated_copy + size_of(&image.relocated);

	copy_part(&image.vdso, vdso_copy);
	copy_part(&image.relocated, relocated_copy);
	image.parts = memcpy(parts_copy, survey.parts, parts_size);
	image.count = survey.count;
	raw(SYS_prctl, PR_GET_NAME, image.name);
}

void image_publish(void) {
	struct part *next = survey.parts;
	const struct part *limit = survey.parts + survey.count;
	while (next < limit) {
		struct image_object object = object_at(next, limit);
		publish_object(object);
		next = object.end;
	}
	publish_description();
}

static void map_object(struct image_object object) {
	alias(object.first->start, object.first->copy, object_size(object));
	for (const struct part *part = object.first; part < object.end; part++) {
		long error = raw(SYS_mprotect, part->start, size_of(part), part->prot);
		if (error) {
			refuse("the host of rank %d does not let it run code from shared memory; check its SELinux or AppArmor rules", rank);
		}
	}
}

/* adopt_vdso puts a working copy of rank 0's vDSO where the shared C library expects it. */
static void adopt_vdso(void) {
	const struct part *vdso = &image.vdso;
	void *mapped = sys_mmap(vdso->start, size_of(vdso), READ_WRITE, MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (mapped == MAP_FAILED) {
		refuse("rank %d cannot map memory at %p: %s", rank, (void *)vdso->start, strerrordesc_np(errno));
	}

	memcpy(vdso->start, vdso->copy, size_of(vdso));
	redirect_vdso(vdso->start);
	raw(SYS_mprotect, vdso->start, size_of(vdso), PROT_READ | PROT_EXEC);
}

/* adopt_relocations also moves the library's thread-local variables to the offset that they have on rank 0. */
static void adopt_relocations(void) {
	const struct part *relocated = &image.relocated;
	raw(SYS_mprotect, relocated->start, size_of(relocated), READ_WRITE);
	memcpy(relocated->start, relocated->copy, size_of(relocated));
}

/* adopt_name gives the program's name to this thread, and to the first thread, whose name `maps` and ps show. */
static void adopt_name(void) {
	raw(SYS_prctl, PR_SET_NAME, image.name);

	long fd = raw(SYS_open, "/proc/self/comm", O_WRONLY | O_CLOEXEC);
	raw(SYS_write, fd, image.name, strlen(image.name));
	raw(SYS_close, fd);
}

void image_map(void) {
	struct part *next = image.parts;
	const struct part *limit = image.parts + image.count;
	while (next < limit) {
		struct image_object object = object_at(next, limit);
		map_object(object);
		next = object.end;
	}

	if (rank != 0) {
		if (image.vdso.start) {
			adopt_vdso();
		}
		adopt_relocations();
		adopt_name();
	}
}

size_t image_tls_span(void) {
	return image.tls_span;
}
