/* Finds the launcher's controlling terminal, and opens it under its own name. */
#include "terminal.h"
#include "home.h"
#include "procfs.h"
#include "rpc.h"

/* The device numbers of Linux, in the encoding of stat and /proc. */
enum {
	DEV_TTY = 5 << 8,
	PSEUDOTERMINAL_MAJOR = 136,
};

static unsigned major_of(uint64_t device) {
	return (device >> 8) & 0xfff;
}

static unsigned minor_of(uint64_t device) {
	return (device & 0xff) | ((device >> 12) & 0xfff00);
}

static bool is_device(const char *path, uint64_t device) {
	struct stat file;
	return raw(SYS_stat, path, &file) == 0 && S_ISCHR(file.st_mode) && file.st_rdev == device;
}

/* find_terminal runs on rank 0, and stores a path of the terminal. It returns ENXIO if the launcher has no terminal either. */
static long find_terminal(struct rpc *call) {
	struct path *path = (struct path *)call->args[0];

	/* The leader of the session is the rank's supervisor, which is a child of the launcher. */
	uint64_t stat[STAT_FIELDS];
	if (!read_stat(raw(SYS_getsid, 0), stat)) {
		return -ESRCH;
	}
	long launcher = (long)stat[STAT_PARENT];
	if (!read_stat(launcher, stat)) {
		return -ESRCH;
	}
	uint64_t device = stat[STAT_TERMINAL];
	if (device == 0) {
		return -ENXIO;
	}

	/* The standard streams come first, because in a container, /dev may lack the terminal. */
	for (int stream = STDIN_FILENO; stream <= STDERR_FILENO; stream++) {
		snprintf(path->text, sizeof path->text, "/proc/%ld/fd/%d", launcher, stream);
		if (is_device(path->text, device)) {
			return 0;
		}
	}
	if (major_of(device) == PSEUDOTERMINAL_MAJOR) {
		snprintf(path->text, sizeof path->text, "/dev/pts/%u", minor_of(device));
	} else {
		snprintf(path->text, sizeof path->text, "/dev/char/%u:%u", major_of(device), minor_of(device));
	}
	return is_device(path->text, device) ? 0 : -ENOENT;
}

long open_terminal(int directory, const char *path, long flags) {
	struct stat file;
	long error = HOME(SYS_newfstatat, directory, (long)path, (long)&file, 0);
	bool is_dev_tty = !error && S_ISCHR(file.st_mode) && file.st_rdev == DEV_TTY;
	if (!is_dev_tty) {
		return -ENXIO;
	}

	struct path terminal;
	long result = CALL(0, find_terminal, (long)&terminal);
	if (result == -ENXIO) {
		return result;
	}
	if (result == 0) {
		result = HOME(SYS_open, (long)terminal.text, (flags | O_NOCTTY) & ~O_NOFOLLOW, 0);
	}

	/* After su, for example, the device belongs to another user. */
	if (result < 0) {
		refuse("it opens /dev/tty, and dmalloc cannot open the terminal's own device: %s", strerrordesc_np((int)-result));
	}
	return result;
}
