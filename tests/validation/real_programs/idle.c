/* Preloaded into MPI ranks: a busy loop of empty polls sleeps until a socket is ready. */
#define _GNU_SOURCE
#include <poll.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>
static __thread int empty;

void stay_awake(void) { empty = 0; }

int poll(struct pollfd *fds, nfds_t n, int ms) {
  int ready = syscall(SYS_poll, fds, n, !ms && empty > 2 ? 10 : ms);
  empty = ready ? 0 : empty + 1;
  return ready;
}

ssize_t writev(int fd, const struct iovec *v, int n) {
  empty = 0;
  return syscall(SYS_writev, fd, v, n);
}

int sched_yield(void) { return 0; }
