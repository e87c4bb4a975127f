/* Usage: allreduce FOLDER CALLS ALGORITHM:SEGMENT:BYTES...  Algorithm -1 is a ping-pong of rank 0
 * and the last. The barrier is in shared memory, so all ranks start together and it sends nothing.
 * Sums are checked. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/futex.h>
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
void stay_awake(void) __attribute__((weak));
static int rank, ranks, *shared;

static double now(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec + 1e-9 * t.tv_nsec;
}

static void barrier(void) {
  static int passed;
  int flag;
  if (__sync_add_and_fetch(shared, 1) == ranks * (passed + 1)) {
    __sync_add_and_fetch(shared + 1, 1);
    syscall(SYS_futex, shared + 1, FUTEX_WAKE, 99, 0);
  }
  while (*(volatile int *)(shared + 1) == passed) {
    stay_awake();
    MPI_Iprobe(MPI_ANY_SOURCE, 77, MPI_COMM_WORLD, &flag, MPI_STATUS_IGNORE);
    syscall(SYS_futex, shared + 1, FUTEX_WAIT, passed, &(struct timespec){0, 5000000});
  }
  passed++;
  stay_awake();
}

static void set(char *name, int value) {
  int index, n;
  MPI_T_cvar_handle h;
  if (MPI_T_cvar_get_index(name, &index) || MPI_T_cvar_handle_alloc(index, 0, &h, &n) ||
      MPI_T_cvar_write(h, &value))
    abort();
}

static long sent(void) { /* the interface's counter, less 52 bytes of headers per packet */
  char line[400];
  long bytes = 0, packets = 0;
  FILE *f = fopen("/proc/self/net/dev", "r");
  while (fgets(line, 400, f))
    sscanf(line, " eth0: %*d %*d %*d %*d %*d %*d %*d %*d %ld %ld", &bytes, &packets);
  fclose(f);
  return bytes - 52 * packets;
}

int main(int argc, char **argv) {
  alarm(400);
  int level, algorithm, segment, bytes, calls = atoi(argv[2]);
  MPI_Init(0, 0);
  MPI_T_init_thread(MPI_THREAD_SINGLE, &level);
  MPI_Comm_rank(MPI_COMM_WORLD, &rank);
  MPI_Comm_size(MPI_COMM_WORLD, &ranks);
  if (chdir(argv[1])) abort();
  shared = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, open("barrier", O_RDWR), 0);
  volatile double *state =
      mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, open("state", O_RDWR), 0);
  char name[20];
  sprintf(name, "rank%d", rank);
  FILE *out = fopen(name, "w");
  for (int k = 3; k < argc; k++) {
    sscanf(argv[k], "%d:%d:%d", &algorithm, &segment, &bytes);
    set("coll_tuned_allreduce_algorithm", algorithm < 0 ? 0 : algorithm);
    set("coll_tuned_allreduce_algorithm_segmentsize", segment);
    MPI_Comm comm;
    MPI_Comm_dup(MPI_COMM_WORLD, &comm);
    int n = bytes / 4;
    float *x = malloc(bytes), *y = malloc(bytes);
    for (int i = 0; i < n; i++) x[i] = y[i] = rank;
    for (int call = 0; call < calls; call++) {
      barrier();
      long before = sent();
      barrier();
      double late = state[7], start = now();
      if (algorithm >= 0)
        MPI_Allreduce(x, y, n, MPI_FLOAT, MPI_SUM, comm);
      else if (!rank) {
        MPI_Send(x, n, MPI_FLOAT, ranks - 1, 0, comm);
        MPI_Recv(y, n, MPI_FLOAT, ranks - 1, 0, comm, MPI_STATUS_IGNORE);
      } else if (rank == ranks - 1) {
        MPI_Recv(y, n, MPI_FLOAT, 0, 0, comm, MPI_STATUS_IGNORE);
        MPI_Send(x, n, MPI_FLOAT, 0, 0, comm);
      }
      double end = now();
      barrier();
      if (algorithm >= 0 && (y[0] != ranks * (ranks - 1) / 2 || y[n - 1] != y[0])) abort();
      fprintf(out, "%d %d %.6f %.6f %ld %.6f\n", k - 3, call, start, end, sent() - before,
              state[7] - late);
    }
    free(x);
    free(y);
  }
  fclose(out);
  MPI_Finalize();
}
