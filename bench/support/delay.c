/*
 * A TCP proxy on 127.0.0.1 that delays all data, as a network does. It is in C because the timers of Node cannot wait
 * for less than a millisecond.
 *
 *   delay TARGET_PORT MICROSECONDS_EACH_WAY
 *
 * It prints the port that it listens on, and exits when its standard input closes.
 */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/select.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

/* Data on its way. A size of 0 closes the socket. All packets have the same delay, so one queue keeps them in order. */
struct packet {
  struct packet *next;
  long long due;
  int to;
  size_t size;
  char data[];
};

static struct packet *first, **end = &first;
static int other_end[FD_SETSIZE], highest;
static fd_set open_sockets;

static long long micros(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * 1000000LL + time.tv_nsec / 1000;
}

static void fail(const char *what) {
  perror(what);
  exit(1);
}

static struct sockaddr_in loopback(int port) {
  struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(port) };
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  return address;
}

static void watch(int fd) {
  if (fd < 0 || fd >= FD_SETSIZE) fail("socket");
  FD_SET(fd, &open_sockets);
  if (fd > highest) highest = fd;
}

static void accept_client(int listener, int target_port) {
  struct sockaddr_in target = loopback(target_port);
  int pair[] = { accept(listener, NULL, NULL), socket(AF_INET, SOCK_STREAM, 0) }, on = 1;
  if (connect(pair[1], (struct sockaddr *)&target, sizeof target) != 0) fail("connect");
  for (int i = 0; i < 2; i++) {
    watch(pair[i]);
    setsockopt(pair[i], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    other_end[pair[i]] = pair[1 - i];
  }
}

static void enqueue(int to, const char *data, size_t size, long long due) {
  struct packet *packet = malloc(sizeof *packet + size);
  if (packet == NULL) fail("malloc");
  *packet = (struct packet){ .due = due, .to = to, .size = size };
  memcpy(packet->data, data, size);
  *end = packet;
  end = &packet->next;
}

static void receive(int from, long long delay) {
  static char data[1 << 16];
  ssize_t size = read(from, data, sizeof data);
  if (size > 0) {
    enqueue(other_end[from], data, size, micros() + delay);
    return;
  }
  int pair[] = { from, other_end[from] };
  for (int i = 0; i < 2; i++) {
    FD_CLR(pair[i], &open_sockets);
    enqueue(pair[i], data, 0, micros() + delay);
  }
}

static void deliver_due(void) {
  while (first != NULL && first->due <= micros()) {
    struct packet *packet = first;
    if ((first = packet->next) == NULL) end = &first;
    if (packet->size == 0) close(packet->to);
    /* After a failure, the next read finds the socket closed. */
    else send(packet->to, packet->data, packet->size, 0);
    free(packet);
  }
}

int main(int argc, char **argv) {
  if (argc != 3) return 2;
  signal(SIGPIPE, SIG_IGN);
  struct sockaddr_in address = loopback(0);
  socklen_t length = sizeof address;
  int listener = socket(AF_INET, SOCK_STREAM, 0);
  if (bind(listener, (struct sockaddr *)&address, length) != 0 || listen(listener, SOMAXCONN) != 0) fail("listen");
  getsockname(listener, (struct sockaddr *)&address, &length);
  printf("%d\n", ntohs(address.sin_port));
  fflush(stdout);
  watch(STDIN_FILENO);
  watch(listener);

  for (long long delay = atoll(argv[2]);; deliver_due()) {
    long long wait = first == NULL ? 1000000 : first->due - micros();
    if (wait < 0) wait = 0;
    struct timeval timeout = { .tv_sec = wait / 1000000, .tv_usec = wait % 1000000 };
    fd_set readable = open_sockets;
    if (select(highest + 1, &readable, NULL, NULL, &timeout) <= 0) continue;
    if (FD_ISSET(STDIN_FILENO, &readable)) return 0;
    for (int fd = listener + 1; fd <= highest; fd++) {
      if (FD_ISSET(fd, &readable) && FD_ISSET(fd, &open_sockets)) receive(fd, delay);
    }
    if (FD_ISSET(listener, &readable)) accept_client(listener, atoi(argv[1]));
  }
}
