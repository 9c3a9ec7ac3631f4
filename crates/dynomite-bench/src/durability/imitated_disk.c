// Runs PROGRAM, whose syncs then take 2 ms and reach no disk. Each sync adds a byte to COUNTS/<pid>.
// It uses seccomp, because Go calls the kernel directly and bypasses a preloaded library.

#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

// A sync in the background must not delay a sync of the log.
#define CONCURRENT_SYNCS 3

static void answer_syncs(int listener, pid_t program) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%d", COUNTS, program);
    int count = open(path, O_WRONLY | O_CREAT | O_APPEND, 0600);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    prctl(PR_SET_TIMERSLACK, 1);
    while (getppid() == program) {
        struct seccomp_notif call = {0};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) continue;
        if (write(count, ".", 1) != 1) err(1, "cannot write %s", path);
        usleep(2000);
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &(struct seccomp_notif_resp){.id = call.id});
    }
    _exit(0);
}

int main(int count, char **arguments) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
    if (listener < 0) err(1, "the imitated disk needs the seccomp notifications of Linux 5.0");
    pid_t program = getpid();
    for (int i = 0; i < CONCURRENT_SYNCS; i++)
        if (fork() == 0) answer_syncs(listener, program);
    arguments[0] = PROGRAM;
    execv(PROGRAM, arguments);
    err(1, "cannot start %s", PROGRAM);
}
