/* Preloaded into PostgreSQL, this library makes table writes and WAL replay slow. See ../doc.go.
 * It lies in a directory of its own because Go takes C files beside Go files for cgo. */
#define _GNU_SOURCE
#undef _FILE_OFFSET_BITS /* both the plain and the 64-bit calls are defined here */
#undef _FORTIFY_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { PAGE = 8192, SHORTEST_SLEEP_NS = 5000000, SECOND_NS = 1000000000 };

/* The control file, mapped into every server process. slowdisk.go has the same layout. */
struct control {
	int64_t write_ns, replay_ns;
	int64_t written, replayed;
};

/* NULL in every program but the server. */
static volatile struct control *control;
/* PostgreSQL's own variable: true in the process that replays WAL, and in no other. */
static const volatile char *in_recovery;

__attribute__((constructor)) static void attach(void)
{
	const char *path = getenv("SLOW_DISK_CONTROL");
	in_recovery = dlsym(RTLD_DEFAULT, "InRecovery");
	if (!path || !in_recovery)
		return;
	int fd = open(path, O_RDWR | O_CLOEXEC);
	void *map = fd < 0 ? MAP_FAILED : mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (map == MAP_FAILED) {
		/* A test must not pass on a disk that is fast by accident. */
		fprintf(stderr, "slow disk: cannot map %s: %s\n", path, strerror(errno));
		_exit(1);
	}
	close(fd);
	control = map;
}

/* Sleeps off short delays in batches, and credits what a sleep took too long. */
static void spend(int64_t ns)
{
	static int64_t debt;
	struct timespec from, until, now;
	if ((debt += ns) < SHORTEST_SLEEP_NS)
		return;
	clock_gettime(CLOCK_MONOTONIC, &from);
	until.tv_sec = from.tv_sec + (from.tv_nsec + debt) / SECOND_NS;
	until.tv_nsec = (from.tv_nsec + debt) % SECOND_NS;
	while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL) == EINTR)
		;
	clock_gettime(CLOCK_MONOTONIC, &now);
	debt -= (int64_t)(now.tv_sec - from.tv_sec) * SECOND_NS + now.tv_nsec - from.tv_nsec;
	if (debt < -SHORTEST_SLEEP_NS)
		debt = -SHORTEST_SLEEP_NS;
}

/* Finds the name of an open file and of its directory. Both point into path. */
static int names(int fd, char path[PATH_MAX], const char **dir, const char **file)
{
	char link[32], *slash;
	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	ssize_t n = readlink(link, path, PATH_MAX - 1);
	if (n <= 0)
		return 0;
	path[n] = 0;
	if (!(slash = strrchr(path, '/')))
		return 0;
	*slash = 0;
	*file = slash + 1;
	if (!(slash = strrchr(path, '/')))
		return 0;
	*dir = slash + 1;
	return 1;
}

/* Tables and indexes are DATABASE_OID/FILENODE..., in every tablespace. */
static void on_write(int fd, size_t bytes, int64_t at)
{
	char path[PATH_MAX];
	const char *dir, *file;
	int64_t each = control->write_ns, pages = bytes / PAGE;
	(void)at;
	if (each <= 0 || !names(fd, path, &dir, &file))
		return;
	if (dir[strspn(dir, "0123456789")] || !strspn(file, "0123456789"))
		return;
	__atomic_add_fetch(&control->written, pages, __ATOMIC_RELAXED);
	spend(each * pages);
}

/* A standby reads the last page again whenever it has grown; that costs only once. */
static void on_read(int fd, size_t bytes, int64_t at)
{
	static int64_t last = -1;
	char path[PATH_MAX];
	const char *dir, *file;
	int64_t each = control->replay_ns, pages = bytes / PAGE;
	if (each <= 0 || !*in_recovery || at == last || !names(fd, path, &dir, &file))
		return;
	if (strspn(file, "0123456789ABCDEF") != 24 && strcmp(file, "RECOVERYXLOG"))
		return;
	last = at;
	__atomic_add_fetch(&control->replayed, pages, __ATOMIC_RELAXED);
	spend(each * pages);
}

static size_t total(const struct iovec *parts, int count)
{
	size_t bytes = 0;
	while (count-- > 0)
		bytes += parts[count].iov_len;
	return bytes;
}

#define INTERPOSE(call, data_type, count_type, offset_type, hook, bytes)       \
	ssize_t call(int fd, data_type data, count_type count, offset_type at) \
	{                                                                      \
		static __typeof__(call) *next;                                 \
		if (!next)                                                     \
			next = (__typeof__(call) *)dlsym(RTLD_NEXT, #call);    \
		if (control) {                                                 \
			int before = errno;                                    \
			hook(fd, bytes, at);                                   \
			errno = before;                                        \
		}                                                              \
		return next(fd, data, count, at);                              \
	}

INTERPOSE(pwrite, const void *, size_t, off_t, on_write, count)
INTERPOSE(pwritev, const struct iovec *, int, off_t, on_write, total(data, count))
INTERPOSE(pread, void *, size_t, off_t, on_read, count)
INTERPOSE(preadv, const struct iovec *, int, off_t, on_read, total(data, count))
#ifdef __GLIBC__
INTERPOSE(pwrite64, const void *, size_t, off64_t, on_write, count)
INTERPOSE(pwritev64, const struct iovec *, int, off64_t, on_write, total(data, count))
INTERPOSE(pread64, void *, size_t, off64_t, on_read, count)
INTERPOSE(preadv64, const struct iovec *, int, off64_t, on_read, total(data, count))
#endif
