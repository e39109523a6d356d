// What the programs `disk` and `links` have in common.
//
// Each prints "ready", and then reads commands from its input, one on a line. It responds to each with a line: a result,
// "ok", or "error: " and the reason. It ends when its input is closed, which also happens when the test is killed.
#pragma once
#define _GNU_SOURCE
#include <errno.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#define US 1000LL
#define MS 1000000LL
#define SECOND 1000000000LL
#define NEVER INT64_MAX

enum { COMMAND_BYTES = 256 };

// Ends the program unless a system call has succeeded.
static inline void check(bool has_succeeded, const char *action) {
    if (!has_succeeded) {
        fprintf(stderr, "%s: cannot %s: %s\n", program_invocation_short_name, action, strerror(errno));
        exit(1);
    }
}

static inline int64_t parse_number(const char *text, int64_t least, int64_t most) {
    char *end;
    int64_t number = strtoll(text, &end, 10);
    if (end == text || *end || number < least || number > most) {
        fprintf(stderr, "%s: '%s' is no number from %ld to %ld\n", program_invocation_short_name, text, least, most);
        exit(2);
    }
    return number;
}

static inline int64_t min(int64_t a, int64_t b) {
    return a < b ? a : b;
}

static inline int64_t max(int64_t a, int64_t b) {
    return a > b ? a : b;
}

// All times are in nanoseconds.
static inline int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * SECOND + time.tv_nsec;
}

// How long an amount takes at a rate. A rate of 0 means no limit.
static inline int64_t time_for(int64_t amount, int64_t per_second) {
    return per_second ? amount * SECOND / per_second : 0;
}

// Real devices do not wait for a core, so their models should not either.
static inline void be_punctual(void) {
    check(prctl(PR_SET_TIMERSLACK, US) == 0, "shorten the timers' slack");
    // Only root may do this. For other users, delays are less exact on a busy machine.
    (void)setpriority(PRIO_PROCESS, 0, -15);
}

// Waits until a file is ready or the time has come.
static inline void poll_until(struct pollfd *files, size_t count, int64_t deadline) {
    int64_t left = max(0, deadline - now());
    struct timespec timeout = {.tv_sec = left / SECOND, .tv_nsec = left % SECOND};
    int result = ppoll(files, count, deadline == NEVER ? NULL : &timeout, NULL);
    check(result >= 0 || errno == EINTR, "poll");
}

static inline void begin_commands(void) {
    // `poll` would not see a command that waits in a buffer.
    setvbuf(stdin, NULL, _IONBF, 0);
    setvbuf(stdout, NULL, _IOLBF, 0);
    puts("ready");
}

// Returns false at the end of the input.
static inline bool read_command(char command[COMMAND_BYTES]) {
    if (!fgets(command, COMMAND_BYTES, stdin)) {
        return false;
    }
    command[strcspn(command, "\n")] = 0;
    return true;
}
