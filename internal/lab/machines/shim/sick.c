// A library for LD_PRELOAD that makes the disk and the clock of a program sick. The file in
// SICK_KNOBS has three 64-bit numbers, which may change at any time.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/select.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { SYNC_DELAY_MS, CLOCK_SHIFT_S, CHILDREN_FAIL, KNOBS };

static const int64_t healthy[KNOBS];
static const volatile int64_t *knobs = healthy;
static pid_t parent;

__attribute__((constructor)) static void start(void) {
	const char *path = getenv("SICK_KNOBS");
	int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	if (file < 0) return;
	void *mapped = mmap(NULL, sizeof healthy, PROT_READ, MAP_SHARED, file, 0);
	if (mapped != MAP_FAILED) knobs = mapped;
	close(file);
	parent = getpid();
}

static int sync_slowly(long call, int file) {
	if (knobs[CHILDREN_FAIL] && getpid() != parent) {
		errno = EIO;
		return -1;
	}
	if (knobs[SYNC_DELAY_MS]) usleep(1000 * knobs[SYNC_DELAY_MS]);
	return syscall(call, file);
}

int fsync(int file) { return sync_slowly(SYS_fsync, file); }
int fdatasync(int file) { return sync_slowly(SYS_fdatasync, file); }

static struct timespec shifted(void) {
	struct timespec now;
	clock_gettime(CLOCK_REALTIME, &now);
	now.tv_sec += knobs[CLOCK_SHIFT_S];
	return now;
}

int gettimeofday(struct timeval *now, void *zone) {
	struct timespec t = shifted();
	now->tv_sec = t.tv_sec;
	now->tv_usec = t.tv_nsec / 1000;
	return 0;
}

time_t time(time_t *now) {
	time_t t = shifted().tv_sec;
	if (now) *now = t;
	return t;
}
