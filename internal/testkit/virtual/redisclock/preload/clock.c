// Preloaded into redis-server, this makes it read the time of day from the file VIRTUAL_CLOCK,
// in microseconds. That covers TIME, the expiry of keys and the ids of streams.
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>

static long long now(void) {
	static volatile long long *us;
	if (!us)
		us = mmap(0, sizeof *us, PROT_READ, MAP_SHARED, open(getenv("VIRTUAL_CLOCK"), O_RDONLY), 0);
	return *us;
}

int gettimeofday(struct timeval *t, void *zone) {
	long long us = now();
	t->tv_sec = us / 1000000;
	t->tv_usec = us % 1000000;
	return 0;
}

time_t time(time_t *t) {
	time_t seconds = now() / 1000000;
	if (t)
		*t = seconds;
	return seconds;
}
