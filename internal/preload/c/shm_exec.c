/* A program that starts without the library or its options would silently use this machine's /dev/shm, and one name would stand
 * for two objects. With the option shm, exec and posix_spawn therefore put back the variables that the program has removed, as
 * `env -i` does. These functions may run after vfork, so they use only the stack. */
#include "options.h"

#include <limits.h>
#include <spawn.h>
#include <stdarg.h>

FIND_ORIGINAL(execve)
FIND_ORIGINAL(execvpe)
FIND_ORIGINAL(fexecve)
FIND_ORIGINAL(posix_spawn)
FIND_ORIGINAL(posix_spawnp)
FIND_ORIGINAL(system)
FIND_ORIGINAL(popen)

enum { PRELOAD, OPTIONS, SOCKET, VARIABLES };
static const char *const names[VARIABLES] = {"LD_PRELOAD=", "DMALLOC=", "DMALLOC_SOCKET="};
static char saved[VARIABLES][PATH_MAX]; /* NAME=VALUE as this process started with it, or empty */

static const char *value_of(int variable, const char *entry) {
	return entry + strlen(names[variable]);
}

/* find_variable returns the index of a variable in an environment, or -1. */
static int find_variable(char *const *env, int variable) {
	for (int i = 0; env && env[i]; i++) {
		if (strncmp(env[i], names[variable], strlen(names[variable])) == 0) {
			return i;
		}
	}
	return -1;
}

static __attribute__((constructor)) void save_variables(void) {
	for (int variable = 0; variable < VARIABLES; variable++) {
		int i = find_variable(environ, variable);
		if (i >= 0 && strlen(environ[i]) < PATH_MAX) {
			strcpy(saved[variable], environ[i]);
		}
	}

	/* Other preloaded libraries are not put back, and nor is ours if the program is linked with it. */
	Dl_info own;
	if (dladdr(saved, &own) && strstr(saved[PRELOAD], own.dli_fname)) {
		strcpy(saved[PRELOAD] + strlen(names[PRELOAD]), own.dli_fname);
	} else {
		*saved[PRELOAD] = 0;
	}
}

static bool lacks_library(char *const *env) {
	int i = find_variable(env, PRELOAD);
	if (!*saved[PRELOAD]) {
		return false;
	}
	return i < 0 || !strstr(env[i], value_of(PRELOAD, saved[PRELOAD]));
}

/* A value with a slash is the path of the command, and has no options: see start.c. */
static bool lacks_option(char *const *env) {
	int i = find_variable(env, OPTIONS);
	return i < 0 || strchr(env[i], '/') || !strstr(env[i], "shm");
}

static void warn(const char *program, const char *cause) {
	print_line(STDERR_FILENO,
	           "%.200s will use this machine's shared memory instead of the cluster's, because %s; "
	           "start it with `dmalloc run --shm`",
	           program, cause);
}

static size_t count(char *const *list) {
	size_t n = 0;
	while (list && list[n]) {
		n++;
	}
	return n;
}

/* restore copies env to copy with the missing variables. It uses preload for a longer LD_PRELOAD. */
static char *const *restore(const char *program, char *const *env, char **copy, char *preload) {
	size_t n = count(env);
	for (size_t i = 0; i < n; i++) {
		copy[i] = env[i];
	}

	for (int variable = 0; variable < VARIABLES; variable++) {
		int i = find_variable(env, variable);
		if (i < 0 && *saved[variable]) {
			copy[n] = saved[variable];
			n++;
		} else if (variable == PRELOAD && lacks_library(env)) {
			char *end = stpcpy(preload, saved[PRELOAD]);
			end = stpcpy(end, ":");
			stpcpy(end, value_of(PRELOAD, env[i]));
			copy[i] = preload;
		}
	}
	copy[n] = NULL;

	if (lacks_option(copy)) { /* the program has given the variable a value, which it may need */
		warn(program, "its variable DMALLOC does not have the option shm");
	}
	return copy;
}

static size_t preload_size(char *const *env) {
	int i = find_variable(env, PRELOAD);
	return strlen(saved[PRELOAD]) + (i < 0 ? 0 : strlen(env[i])) + 2;
}

static size_t copy_size(char *const *env) {
	return (count(env) + VARIABLES + 1) * sizeof(char *);
}

/* RESTORED is the environment for a new program. It is a macro, so that its memory is in the caller's frame. */
#define RESTORED(program, env) (options.shm ? restore(program, env, alloca(copy_size(env)), alloca(preload_size(env))) : (env))

PUBLIC int execve(const char *path, char *const argv[], char *const env[]) {
	env = RESTORED(path, env);
	return ORIGINAL(execve)(path, argv, env);
}

PUBLIC int execvpe(const char *file, char *const argv[], char *const env[]) {
	env = RESTORED(file, env);
	return ORIGINAL(execvpe)(file, argv, env);
}

PUBLIC int fexecve(int fd, char *const argv[], char *const env[]) {
	env = RESTORED("the new program", env);
	return ORIGINAL(fexecve)(fd, argv, env);
}

PUBLIC int execveat(int directory, const char *path, char *const argv[], char *const env[], int flags) {
	env = RESTORED(path, env);
	return (int)syscall(SYS_execveat, directory, path, argv, env, flags);
}

PUBLIC int posix_spawn(pid_t *pid, const char *path, const posix_spawn_file_actions_t *actions,
                       const posix_spawnattr_t *attributes, char *const argv[], char *const env[]) {
	env = RESTORED(path, env);
	return ORIGINAL(posix_spawn)(pid, path, actions, attributes, argv, env);
}

PUBLIC int posix_spawnp(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions,
                        const posix_spawnattr_t *attributes, char *const argv[], char *const env[]) {
	env = RESTORED(file, env);
	return ORIGINAL(posix_spawnp)(pid, file, actions, attributes, argv, env);
}

PUBLIC int execv(const char *path, char *const argv[]) {
	return execve(path, argv, environ);
}

PUBLIC int execvp(const char *file, char *const argv[]) {
	return execvpe(file, argv, environ);
}

/* exec_list calls exec with the arguments of execl. If has_env, the environment follows them. */
static int exec_list(int (*exec)(const char *, char *const *, char *const *), const char *file, const char *first, va_list args,
                     bool has_env) {
	va_list counted;
	va_copy(counted, args);
	size_t n = 1;
	for (const char *arg = first; arg; arg = va_arg(counted, const char *)) {
		n++;
	}
	va_end(counted);

	char *argv[n];
	argv[0] = (char *)first;
	for (size_t i = 1; i < n; i++) {
		argv[i] = va_arg(args, char *);
	}

	char *const *env = has_env ? va_arg(args, char *const *) : environ;
	return exec(file, argv, env);
}

#define EXEC_LIST(name, exec, has_env)                            \
	PUBLIC int name(const char *file, const char *first, ...) {   \
		va_list args;                                             \
		va_start(args, first);                                    \
		int result = exec_list(exec, file, first, args, has_env); \
		va_end(args);                                             \
		return result;                                            \
	}

EXEC_LIST(execl, execve, false)
EXEC_LIST(execle, execve, true)
EXEC_LIST(execlp, execvpe, false)

/* system and popen start the shell inside libc, where the environment cannot be replaced. */
static void check_environment(const char *command) {
	if (!options.shm || !command) {
		return;
	}
	if (lacks_library(environ) || lacks_option(environ)) {
		warn(command, "this program has changed LD_PRELOAD or DMALLOC before calling system or popen");
	}
}

PUBLIC int system(const char *command) {
	check_environment(command);
	return ORIGINAL(system)(command);
}

PUBLIC FILE *popen(const char *command, const char *mode) {
	check_environment(command);
	return ORIGINAL(popen)(command, mode);
}
