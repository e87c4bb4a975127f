/* Cut-through links with a rate, a delay and a drop-tail queue, between TUN devices.
 * Usage: links STATE_FILE HOSTS LEFT DESCRIPTOR...   Hosts below LEFT are in the first rack.
 * Link 2i leaves host i, 2i+1 enters it, and the next two join the racks. Ends with its parent. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <math.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

/* `free` is when the queue will be empty. Link 0's `late` sums the delays of this program. */
typedef struct {
  double rate, delay, queue, down, payload, drops, free, late;
} Link;

typedef struct {
  double due, tail;
  long id;
  int route[3], hops, hop, size, to;
  unsigned char data[1600];
} Packet;

enum { MAX_PACKETS = 1 << 18 };

static Packet *heap[MAX_PACKETS];
static int count;

static double now(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec + 1e-9 * t.tv_nsec;
}

static int before(Packet *a, Packet *b) {
  return a->due < b->due || (a->due == b->due && a->id < b->id);
}

static void push(Packet *p) {
  if (count == MAX_PACKETS) abort();
  int i = count++;
  for (; i && before(p, heap[(i - 1) / 2]); i = (i - 1) / 2) heap[i] = heap[(i - 1) / 2];
  heap[i] = p;
}

static Packet *pop(void) {
  Packet *first = heap[0], *last = heap[--count];
  int i = 0;
  for (int c; (c = 2 * i + 1) < count; i = c) {
    c += c + 1 < count && before(heap[c + 1], heap[c]);
    if (!before(heap[c], last)) break;
    heap[i] = heap[c];
  }
  heap[i] = last;
  return first;
}

int main(int argc, char **argv) {
  Link *links = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, open(argv[1], O_RDWR), 0);
  int hosts = atoi(argv[2]), left = atoi(argv[3]), priority = getenv("PRIORITY_ACKS") != 0;
  struct pollfd fds[24];
  for (int i = 0; i < hosts; i++) fds[i] = (struct pollfd){atoi(argv[4 + i]), POLLIN, 0};
  Packet *fresh = malloc(sizeof *fresh);
  long id = 0;
  double last = now(), end = last + 900;
  for (pid_t parent = getppid(); getppid() == parent && last < end;) {
    double wait = count ? heap[0]->due - now() : 0.2;
    if (wait < 5e-4) {
      usleep(250);
      wait = 0;
    }
    ppoll(fds, hosts, &(struct timespec){0, 1e9 * fmin(wait, 0.2)}, 0);
    double t = now();
    if (count && t - fmax(last, heap[0]->due) > 2e-3) links[0].late += t - fmax(last, heap[0]->due);
    last = t;
    /* Read the new IPv4 packets. Host i has the address x.x.x.(i + 1). */
    for (int i = 0; i < hosts; i++)
      while (fds[i].revents && (fresh->size = read(fds[i].fd, fresh->data, 1600)) >= 40) {
        Packet *p = fresh;
        p->to = p->data[19] - 1;
        if (p->data[0] != 0x45 || p->to < 0 || p->to >= hosts) continue;
        p->hops = p->hop = 0;
        p->due = p->tail = t;
        p->id = id++;
        p->route[p->hops++] = 2 * i;
        if ((i < left) != (p->to < left)) p->route[p->hops++] = 2 * hosts + (i >= left);
        p->route[p->hops++] = 2 * p->to + 1;
        push(p);
        fresh = malloc(sizeof *fresh);
      }
    /* Move each due packet to its next link, or deliver it. */
    while (count && heap[0]->due <= t) {
      Packet *p = pop();
      int payload = p->size - 20 - 4 * (p->data[32] >> 4);
      if (p->hop && links[p->route[p->hop - 1]].down) {
        free(p);
        continue;
      }
      if (p->hop) links[p->route[p->hop - 1]].payload += payload;
      if (p->hop == p->hops) {
        (void)!write(fds[p->to].fd, p->data, p->size);
        free(p);
        continue;
      }
      Link *l = links + p->route[p->hop++];
      if (priority && !payload && !l->down) {
        p->due += l->delay;
        push(p);
        continue;
      }
      /* Between these two times, host 0's links have a tenth of their rate. */
      double *slow = (double *)(links + 63);
      double slowed = l < links + 2 ? fmax(0, fmin(l->free, slow[1]) - fmax(p->due, slow[0])) : 0;
      if (l->down || (l->free - p->due - 0.9 * slowed) * l->rate > l->queue) {
        l->drops++;
        free(p);
        continue;
      }
      double start = fmax(l->free, p->due);
      l->free = start +
                p->size / l->rate * (l < links + 2 && slow[0] <= start && start < slow[1] ? 10 : 1);
      p->tail = fmax(p->tail, l->free) + l->delay;
      p->due = p->hop == p->hops ? p->tail : start + l->delay;
      push(p);
    }
  }
}
