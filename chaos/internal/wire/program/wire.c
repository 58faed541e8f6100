// wire NANOSECONDS NAMESPACE DEVICE [NAMESPACE DEVICE]... carries IPv4 packets between TUN devices,
// and delays each one. The device at position n, from 1, has the address that ends in n.
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { MAX_DEVICES = 254, IP_HEADER = 20, LAST_BYTE_OF_TARGET = 19, SECOND = 1000000000 };

struct packet {
	struct packet *next;
	int64_t due;
	int to, size;
	char data[];
};

// All packets have the same delay, so they are due in the order of this list.
static struct packet *first, *last;
static struct pollfd devices[MAX_DEVICES];
static int count;

static int must(int result, const char *what) {
	if (result >= 0) return result;
	perror(what);
	exit(1);
}

static int64_t now(void) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return (int64_t)t.tv_sec * SECOND + t.tv_nsec;
}

static int attach(const char *namespace, const char *name) {
	must(setns(must(open(namespace, O_RDONLY), namespace), CLONE_NEWNET), "setns");
	int device = must(open("/dev/net/tun", O_RDWR | O_NONBLOCK), "/dev/net/tun");
	struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
	strncpy(request.ifr_name, name, IFNAMSIZ - 1);
	must(ioctl(device, TUNSETIFF, &request), name);
	return device;
}

static void receive(int device, int64_t delay) {
	static unsigned char buffer[65536];
	for (int size; (size = read(device, buffer, sizeof buffer)) > 0;) {
		int to = buffer[LAST_BYTE_OF_TARGET] - 1;
		if (size < IP_HEADER || buffer[0] >> 4 != 4 || to < 0 || to >= count) continue;
		struct packet *p = malloc(sizeof *p + size);
		if (!p) continue;
		*p = (struct packet){.due = now() + delay, .to = to, .size = size};
		memcpy(p->data, buffer, size);
		if (first) last->next = p;
		else first = p;
		last = p;
	}
}

// deliver sends the packets that are due, and returns the time until the next one.
static int64_t deliver(void) {
	while (first) {
		struct packet *p = first;
		int64_t left = p->due - now();
		if (left > 0) return left;
		(void)!write(devices[p->to].fd, p->data, p->size); // a device that is down loses it
		first = p->next;
		free(p);
	}
	return SECOND;
}

int main(int argc, char **argv) {
	if (argc < 2) return 2;
	int64_t delay = atoll(argv[1]);
	for (int i = 2; i + 1 < argc && count < MAX_DEVICES; i += 2)
		devices[count++] = (struct pollfd){.fd = attach(argv[i], argv[i + 1]), .events = POLLIN};
	// A real network does not wait for a free core. Where this is refused, the delay varies more.
	sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){.sched_priority = 1});
	prctl(PR_SET_TIMERSLACK, 1);
	puts("ready");
	fflush(stdout);
	for (;;) {
		int64_t wait = deliver();
		if (ppoll(devices, count, &(struct timespec){wait / SECOND, wait % SECOND}, NULL) <= 0) continue;
		for (int i = 0; i < count; i++) {
			if (devices[i].revents & POLLIN) receive(devices[i].fd, delay);
			else if (devices[i].revents) devices[i].fd = -1; // it was removed
		}
	}
}
