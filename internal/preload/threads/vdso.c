/* The C library is shared, so on every rank it calls the vDSO at the addresses that it found on rank 0. That code works only with
 * the data of rank 0's kernel. The other ranks therefore have a copy in which each function begins with a stub. */
#include "vdso.h"
#include "clocks.h"

/* The functions that become plain system calls, which the seccomp filter then sees. */
static const struct {
	const char *name;
	uint32_t number;
} plain_calls[] = {
	{"gettimeofday", SYS_gettimeofday}, {"time", SYS_time},           {"getcpu", SYS_getcpu},
	{"clock_getres", SYS_clock_getres}, {"getrandom", SYS_getrandom},
};

enum { MOV_LENGTH = 5 }; /* the bytes of the first instruction of write_system_call */

/* A stub from its instruction syscall on. The filter traps a call from there, because it is outside the library. */
static const unsigned char *trapping_code;

/* vdso_clock_gettime saves the cost of a trap. It runs on the program's stack, so it leaves a CPU-time clock, which needs calls
 * between ranks, to the handler of the system call. */
static long vdso_clock_gettime(clockid_t clock, struct timespec *now) {
	if (!is_cpu_clock(clock)) {
		return program_time(clock, now);
	}

	long result = SYS_clock_gettime;
	__asm__ volatile("sub $128, %%rsp\n" /* the call must spare the red zone */
	                 "call *%[code]\n"
	                 "add $128, %%rsp"
	                 : "+a"(result)
	                 : [code] "d"(trapping_code), "D"((long)clock), "S"(now)
	                 : "rcx", "r11", "memory");
	return result;
}

/* The stubs have up to 12 bytes. This assumes that no function of the vDSO begins sooner after another, although some are only a
 * jump: compilers align functions to 16 bytes. In the machine code, dots stand for the operand. */

static void write_failure(unsigned char *code) {
	memcpy(code, "\x48\xc7\xc0\xda\xff\xff\xff\xc3", 8); /* mov $-ENOSYS, %rax; ret */
}

static void write_system_call(unsigned char *code, uint32_t number) {
	memcpy(code, "\xb8....\x0f\x05\xc3", 8); /* mov $number, %eax; syscall; ret */
	memcpy(code + 1, &number, sizeof number);
}

static void write_jump(unsigned char *code, uintptr_t target) {
	memcpy(code, "\x48\xb8........\xff\xe0", 12); /* mov $target, %rax; jmp *%rax */
	memcpy(code + 2, &target, sizeof target);
}

static void redirect_function(unsigned char *code, const char *name) {
	if (strcmp(name, "clock_gettime") == 0) {
		write_jump(code, (uintptr_t)vdso_clock_gettime);
		return;
	}
	for (size_t i = 0; i < COUNT(plain_calls); i++) {
		if (strcmp(name, plain_calls[i].name) == 0) {
			write_system_call(code, plain_calls[i].number);
			trapping_code = code + MOV_LENGTH;
			return;
		}
	}
	write_failure(code);
}

/* Each function has two symbols: a global one with the prefix __vdso_, and a weak one without it. The image is linked at address
 * 0, so the value of a symbol is its offset. */
static void redirect_symbols(char *image, const Elf64_Shdr *table, const char *names) {
	const Elf64_Sym *symbols = (Elf64_Sym *)(image + table->sh_offset);
	size_t count = table->sh_size / sizeof *symbols;

	for (const Elf64_Sym *symbol = symbols; symbol < symbols + count; symbol++) {
		if (symbol->st_info == ELF64_ST_INFO(STB_GLOBAL, STT_FUNC)) {
			const char *name = names + symbol->st_name + strlen("__vdso_");
			redirect_function((unsigned char *)image + symbol->st_value, name);
		}
	}
}

/* The kernel maps the vDSO's whole file, including the section headers. */
void redirect_vdso(char *image) {
	const Elf64_Ehdr *header = (Elf64_Ehdr *)image;
	const Elf64_Shdr *sections = (Elf64_Shdr *)(image + header->e_shoff);

	for (const Elf64_Shdr *section = sections; section < sections + header->e_shnum; section++) {
		if (section->sh_type == SHT_DYNSYM) {
			const char *names = image + sections[section->sh_link].sh_offset;
			redirect_symbols(image, section, names);
		}
	}
}
